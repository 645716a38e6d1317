import { assert } from "../assert.ts";
import { blake3 } from "../blake3.ts";
import { fanOut, hashBytes, zeroHash } from "./digest.ts";

/**
 * A page is one node of a backup's Merkle tree. It has 12,288 bytes and lists 256 children:
 *
 *     hash[32] of each child (a block or a page), then place[16] of each
 *
 * A place is the child's location: pack[12] and slot[4], big-endian. The slot is the number of a
 * zstd frame in the object `blocks/PACK` or `pages/PACK`. An all-zero child has a zero hash and
 * place. A page's own hash covers only the hashes, so it is independent of where blocks are stored.
 */

export const packIdBytes = 12;
export const placeBytes = packIdBytes + 4;
const hashesBytes = fanOut * hashBytes;
export const pageBytes = hashesBytes + fanOut * placeBytes;

/** The location of a block or page in the repository. It never changes. */
export interface Place {
  /** The id of the pack file, as 24 hex digits. */
  readonly pack: string;
  readonly slot: number;
}

/** A reference to a block or page: its hash and its location. */
export interface Entry {
  readonly hash: Buffer;
  /** The encoded location. All zeros for all-zero data, which is not stored. */
  readonly place: Buffer;
}

const noPlace = Buffer.alloc(placeBytes);
export const zeroEntry: Entry = { hash: zeroHash, place: noPlace };

/** Stands for the entries of a damaged page, in memory only. No page has this hash. */
export const unknownEntry: Entry = { hash: Buffer.alloc(hashBytes, 0xff), place: noPlace };

export function isZero({ hash }: Pick<Entry, "hash">): boolean {
  return hash.equals(zeroHash);
}

export function encodePlace({ pack, slot }: Place): Buffer {
  const out = Buffer.alloc(placeBytes);
  assert(out.write(pack, "hex") === packIdBytes);
  out.writeUInt32BE(slot, packIdBytes);
  return out;
}

export function decodePlace(place: Buffer): Place {
  return { pack: place.toString("hex", 0, packIdBytes), slot: place.readUInt32BE(packIdBytes) };
}

/**
 * One level of a tree: an array of entries, of which 1 TiB needs 65,536 for its leaf pages. It is
 * kept as the pages above it, and only those that may list data exist.
 */
export class Entries {
  readonly count: number;
  readonly #pages = new Map<number, Buffer>();

  constructor(count: number) {
    this.count = count;
  }

  /** The result may share memory with this array, so a later `set` may change it. */
  at(index: number): Entry {
    assert(index >= 0 && index < this.count);
    const page = this.#pages.get(Math.floor(index / fanOut));
    return page === undefined ? zeroEntry : entryIn(page, index % fanOut);
  }

  set(index: number, entry: Entry): void {
    assert(index >= 0 && index < this.count);
    const page = this.#pages.getOrInsertComputed(Math.floor(index / fanOut), () => pageOf([]));
    setEntry(page, index % fanOut, entry);
  }

  /** Copies a page's entries to `index` and onward. Any beyond the array's end must be zeros. */
  setPage(index: number, page: Buffer): void {
    assert(index % fanOut === 0);
    this.#pages.set(index / fanOut, Buffer.from(page));
  }

  /** The indexes of the entries that are not zeros, in ascending order. */
  filled(): number[] {
    return this.#sortedPages().flatMap(([number, page]) => {
      const first = number * fanOut;
      const indexes = Array.from({ length: Math.min(fanOut, this.count - first) }, (_, at) => at);
      return indexes.filter((at) => !isZero(entryIn(page, at))).map((at) => first + at);
    });
  }

  /** Builds the levels above this one, and returns the root. `entryOf` gets a copy of each page. */
  async top(entryOf: (page: Buffer) => Entry | Promise<Entry>): Promise<Entry> {
    if (this.count === 1) return this.at(0);
    const above = new Entries(Math.ceil(this.count / fanOut));
    for (const [number, page] of this.#sortedPages()) {
      above.set(number, await entryOf(Buffer.from(page)));
    }
    return above.top(entryOf);
  }

  #sortedPages(): [number, Buffer][] {
    return [...this.#pages].sort(([a], [b]) => a - b);
  }
}

/** Builds a page from up to 256 entries, padded with zeros. */
export function pageOf(entries: readonly Entry[]): Buffer {
  const page = Buffer.alloc(pageBytes);
  for (const [index, entry] of entries.entries()) setEntry(page, index, entry);
  return page;
}

function setEntry(page: Buffer, index: number, { hash, place }: Entry): void {
  assert(index < fanOut);
  hash.copy(page, index * hashBytes);
  place.copy(page, hashesBytes + index * placeBytes);
}

export function pageHash(page: Buffer): Buffer {
  assert(page.length === pageBytes);
  const hashes = page.subarray(0, hashesBytes);
  return hashes.equals(noHashes) ? zeroHash : blake3(hashes);
}

const noHashes = Buffer.alloc(hashesBytes);

export function entryIn(page: Buffer, index: number): Entry {
  const placeAt = hashesBytes + index * placeBytes;
  return {
    hash: page.subarray(index * hashBytes, (index + 1) * hashBytes),
    place: page.subarray(placeAt, placeAt + placeBytes),
  };
}

/** A bitmap of the page's non-zero entries, most significant bit first. */
export function filledBits(page: Buffer): Buffer {
  const bits = Buffer.alloc(fanOut / 8);
  for (let index = 0; index < fanOut; index += 1) {
    if (!isZero(entryIn(page, index))) setBit(bits, index);
  }
  return bits;
}

export function setBit(bits: Buffer, index: number): void {
  bits[index >>> 3]! |= 0x80 >>> (index & 7);
}

export function hasBit(bits: Buffer, index: number): boolean {
  return (bits[index >>> 3]! & (0x80 >>> (index & 7))) !== 0;
}
