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

/** An array of (hash, location) entries in compact form: 1 TiB needs 65,536 for its leaf pages. */
export class Entries {
  readonly count: number;
  readonly #hashes: Buffer;
  readonly #places: Buffer;

  constructor(count: number) {
    this.count = count;
    this.#hashes = Buffer.alloc(count * hashBytes);
    this.#places = Buffer.alloc(count * placeBytes);
  }

  /** The result shares memory with this array, so a later `set` changes it. */
  at(index: number): Entry {
    assert(index >= 0 && index < this.count);
    return {
      hash: this.#hashes.subarray(index * hashBytes, (index + 1) * hashBytes),
      place: this.#places.subarray(index * placeBytes, (index + 1) * placeBytes),
    };
  }

  set(index: number, { hash, place }: Entry): void {
    assert(index >= 0 && index < this.count);
    hash.copy(this.#hashes, index * hashBytes);
    place.copy(this.#places, index * placeBytes);
  }

  /** Builds the page of the 256 entries from `index` on, padded with zeros. */
  page(index: number): Buffer {
    const page = Buffer.alloc(pageBytes);
    this.#hashes.copy(page, 0, index * hashBytes, (index + fanOut) * hashBytes);
    this.#places.copy(page, hashesBytes, index * placeBytes, (index + fanOut) * placeBytes);
    return page;
  }

  /** Copies a page's entries to `index` and onward. Any beyond the array's end must be zeros. */
  setPage(index: number, page: Buffer): void {
    const count = Math.min(fanOut, this.count - index);
    page.copy(this.#hashes, index * hashBytes, 0, count * hashBytes);
    page.copy(this.#places, index * placeBytes, hashesBytes, hashesBytes + count * placeBytes);
  }
}

/** Builds a page from these 256 entries. */
export function pageOf(entries: readonly Entry[]): Buffer {
  const page = new Entries(fanOut);
  for (const [index, entry] of entries.entries()) page.set(index, entry);
  return page.page(0);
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
