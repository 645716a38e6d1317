import { assert } from "../../assert.ts";
import { chunkKeyBytes } from "../../chunk/key.ts";
import { noOwner, ownerInWords, setOwnerWords } from "../../chunk/owner.ts";
import type { ChunkEntry } from "./store-keys.ts";

/** Initial size; a power of two. */
const slotsMin = 1024;
/** `clear` keeps a table of up to this many slots, enough for a normal checkpoint, for reuse. */
const slotsKept = 32_768;
/** A slot's words: segment, epoch, offset, length, the GC epoch above these flags, owner[2]. */
const wordsPerSlot = 7;
const damaged = 1;
const removed = 2;

/**
 * The changes to the chunk index since its last checkpoint: each chunk's new location, or its
 * removal. They are kept in flat arrays, because V8's collector would copy objects just before the
 * checkpoint drops them. Keys are latin1 strings, as in the chunk index.
 */
export class ChangedLocations {
  size = 0;
  #table = tableOf(slotsMin);

  /** null if the chunk was removed; undefined if it has not changed. */
  get(name: string): ChunkEntry | null | undefined {
    const slot = this.#table.hashed[this.#find(name)]! - 1;
    return slot < 0 ? undefined : this.#entryOf(slot);
  }

  set(name: string, entry: ChunkEntry | null): void {
    let at = this.#find(name);
    if (this.#table.hashed[at] === 0) {
      if (2 * (this.size + 1) > this.#table.hashed.length) {
        this.#grow();
        at = this.#find(name);
      }
      this.#table.keys.write(name, this.size * chunkKeyBytes, "latin1");
      this.size += 1;
      this.#table.hashed[at] = this.size;
      assert(2 * this.size <= this.#table.hashed.length, "the table is at most half full");
    }
    const wordAt = (this.#table.hashed[at]! - 1) * wordsPerSlot;
    const words = this.#table.words;
    words[wordAt] = entry === null ? 0 : entry.segment;
    words[wordAt + 1] = entry === null ? 0 : entry.epoch;
    words[wordAt + 2] = entry === null ? 0 : entry.offsetBytes;
    words[wordAt + 3] = entry === null ? 0 : entry.lengthBytes;
    words[wordAt + 4] =
      entry === null ? removed : (entry.gcEpoch << 16) | (entry.damaged ? damaged : 0);
    setOwnerWords(words, wordAt + 5, entry?.owner ?? noOwner);
  }

  /** Iterates in order of each key's first change. Keys are valid until the next change. */
  *[Symbol.iterator](): IterableIterator<readonly [key: Buffer, entry: ChunkEntry | null]> {
    for (let slot = 0; slot < this.size; slot += 1) {
      const at = slot * chunkKeyBytes;
      yield [this.#table.keys.subarray(at, at + chunkKeyBytes), this.#entryOf(slot)];
    }
  }

  clear(): void {
    this.size = 0;
    const { hashed } = this.#table;
    if (hashed.length <= 2 * slotsKept) hashed.fill(0);
    else this.#table = tableOf(slotsMin);
  }

  #entryOf(slot: number): ChunkEntry | null {
    const words = this.#table.words;
    const at = slot * wordsPerSlot;
    if (words[at + 4] === removed) return null;
    return {
      damaged: (words[at + 4]! & damaged) !== 0,
      owner: ownerInWords(words, at + 5),
      gcEpoch: words[at + 4]! >>> 16,
      segment: words[at]!,
      epoch: words[at + 1]!,
      offsetBytes: words[at + 2]!,
      lengthBytes: words[at + 3]!,
    };
  }

  /** The index in `hashed` of the key's slot, or of the empty entry where it would go. */
  #find(name: string): number {
    const { hashed } = this.#table;
    const mask = hashed.length - 1;
    let at = hashOf(name) & mask;
    while (hashed[at] !== 0 && !this.#holds(hashed[at]! - 1, name)) at = (at + 1) & mask;
    return at;
  }

  #holds(slot: number, name: string): boolean {
    const keyAt = slot * chunkKeyBytes;
    for (let at = 0; at < chunkKeyBytes; at += 1) {
      if (this.#table.keys[keyAt + at] !== name.charCodeAt(at)) return false;
    }
    return true;
  }

  #grow(): void {
    const before = this.#table;
    const table = tableOf(before.hashed.length);
    const { hashed, keys, words } = table;
    before.keys.copy(keys);
    words.set(before.words);
    this.#table = table;
    const mask = hashed.length - 1;
    for (let slot = 0; slot < this.size; slot += 1) {
      const name = keys.toString("latin1", slot * chunkKeyBytes, slot * chunkKeyBytes + 4);
      let at = hashOf(name) & mask;
      while (hashed[at] !== 0) at = (at + 1) & mask;
      hashed[at] = slot + 1;
    }
  }
}

/**
 * `hashed` is a hash table with open addressing: 0 is empty, else slot + 1. `keys` and `words` hold
 * the slots' contents.
 */
function tableOf(slots: number) {
  return {
    hashed: new Int32Array(2 * slots),
    keys: Buffer.alloc(slots * chunkKeyBytes),
    words: new Uint32Array(slots * wordsPerSlot),
  };
}

/** Keys are hashes already, so their first four bytes serve as the table's hash. */
function hashOf(name: string): number {
  return (
    name.charCodeAt(0) |
    (name.charCodeAt(1) << 8) |
    (name.charCodeAt(2) << 16) |
    (name.charCodeAt(3) << 24)
  );
}
