import { assert } from "../../assert.ts";
import { noOwner, ownerInWords, setOwnerWords } from "../../chunk/owner.ts";
import { locationSlotBytes } from "../../memory/memory-budget.ts";
import { sectorBytes } from "../../sizes.ts";
import type { ChunkEntry } from "./store-keys.ts";

/** Initial size. The cache doubles when a quarter is in use. */
const slotsMin = 4096;
/**
 * A slot's layout in bytes: tag[20], segment and whole sectors[4], epoch[4], offset[4], GC[4],
 * owner[8]. The GC word also has the bytes beyond whole sectors, which only a fragment has.
 */
const wordsPerSlot = locationSlotBytes / 4;
const tagWords = 5;
/** The tag is the last 20 bytes of a key, because the names of fragments differ only at the end. */
const bytesBeforeTag = 12;
/** The cache is two-way associative: a set has two slots. */
const wordsPerSet = 2 * wordsPerSlot;
const segmentBits = 24;
const gcBits = 16;
/** Marks a key that the index lacks. No chunk has this many sectors. */
const absentSectors = 255;
const absent = { segment: 0, epoch: 0, offsetBytes: 0 };

/**
 * A two-way set-associative cache of the locations of recently used chunks, in one flat array. The
 * tag is 20 of the key's 32 bytes; finding a collision would take 2^80 hashes. A new entry evicts
 * the older one of its set. Damaged chunks are not cached. Absent chunks are cached as null,
 * because a new chunk is looked up both before and after it is written. Keys are latin1 strings.
 *
 * Without it, small reads take 34 % more CPU time.
 */
export class LocationCache {
  readonly #slotsMax: number;
  /** A slot with length 0 is empty. */
  #words: Uint32Array;
  #usedCount = 0;
  /** Scratch space for the tag being looked up. */
  readonly #tag = new Uint32Array(tagWords);

  /** `slotsMax` is a power of two, above one. */
  constructor(slotsMax: number) {
    this.#slotsMax = slotsMax;
    this.#words = new Uint32Array(Math.min(slotsMin, slotsMax) * wordsPerSlot);
  }

  get memoryBytes(): number {
    return this.#words.byteLength;
  }

  get(name: string): ChunkEntry | null | undefined {
    const at = this.#find(name);
    if (at < 0) return undefined;
    const words = this.#words;
    const segmentAndLength = words[at + tagWords]!;
    if (segmentAndLength >>> segmentBits === absentSectors) return null;
    const gcAndRest = words[at + tagWords + 3]!;
    return {
      damaged: false,
      owner: ownerInWords(words, at + tagWords + 4),
      gcEpoch: gcAndRest & (2 ** gcBits - 1),
      segment: segmentAndLength & (2 ** segmentBits - 1),
      epoch: words[at + tagWords + 1]!,
      offsetBytes: words[at + tagWords + 2]!,
      lengthBytes: (segmentAndLength >>> segmentBits) * sectorBytes + (gcAndRest >>> gcBits),
    };
  }

  put(name: string, entry: ChunkEntry | null): void {
    const { segment, epoch, offsetBytes } = entry ?? absent;
    const sectors = entry === null ? absentSectors : Math.floor(entry.lengthBytes / sectorBytes);
    // Larger numbers do not fit into a slot; such chunks are looked up each time.
    const fits = segment < 2 ** segmentBits && sectors < absentSectors && sectors > 0;
    if (entry !== null && (entry.damaged || !fits)) {
      this.drop(name);
      return;
    }
    const found = this.#find(name);
    const slots = this.#words.length / wordsPerSlot;
    if (found < 0 && 4 * this.#usedCount >= slots && slots < this.#slotsMax) this.#grow();
    const first = this.#setOf(this.#tag[0]!);
    const words = this.#words;
    if (found < 0) this.#makeSpace(first);
    // The newest entry is always the first of its set.
    else if (found !== first) words.copyWithin(found, first, first + wordsPerSlot);
    words.set(this.#tag, first);
    words[first + tagWords] = segment | (sectors << segmentBits);
    words[first + tagWords + 1] = epoch;
    words[first + tagWords + 2] = offsetBytes;
    const gc = entry?.gcEpoch ?? 0;
    words[first + tagWords + 3] = gc | (((entry?.lengthBytes ?? 0) % sectorBytes) << gcBits);
    setOwnerWords(words, first + tagWords + 4, entry?.owner ?? noOwner);
  }

  drop(name: string): void {
    const at = this.#find(name);
    if (at < 0) return;
    this.#words[at + tagWords] = 0;
    assert(this.#usedCount > 0, "every used slot is counted");
    this.#usedCount -= 1;
  }

  /** Where the tag's set begins in `#words`. */
  #setOf(tagStart: number): number {
    return (tagStart & (this.#words.length / wordsPerSet - 1)) * wordsPerSet;
  }

  /** Frees the first slot of the set, evicting the older entry if both are in use. */
  #makeSpace(first: number): void {
    const second = first + wordsPerSlot;
    const words = this.#words;
    if (isEmpty(words, first) || isEmpty(words, second)) this.#usedCount += 1;
    if (!isEmpty(words, first)) words.copyWithin(second, first, second);
  }

  #grow(): void {
    const before = this.#words;
    this.#words = new Uint32Array(2 * before.length);
    this.#usedCount = 0;
    for (let set = 0; set < before.length; set += wordsPerSet) {
      // Reinsert the older entry first, so that the eviction order is kept.
      for (const at of [set + wordsPerSlot, set]) {
        if (isEmpty(before, at)) continue;
        const first = this.#setOf(before[at]!);
        this.#makeSpace(first);
        this.#words.set(before.subarray(at, at + wordsPerSlot), first);
      }
    }
  }

  /** The index of the chunk's slot in `#words`, or -1. Leaves the tag in `#tag`. */
  #find(name: string): number {
    const tag = this.#tag;
    for (let word = 0, at = bytesBeforeTag; word < tagWords; word += 1, at += 4) {
      tag[word] =
        name.charCodeAt(at) |
        (name.charCodeAt(at + 1) << 8) |
        (name.charCodeAt(at + 2) << 16) |
        (name.charCodeAt(at + 3) << 24);
    }
    const set = this.#setOf(tag[0]!);
    if (this.#holds(set)) return set;
    return this.#holds(set + wordsPerSlot) ? set + wordsPerSlot : -1;
  }

  #holds(at: number): boolean {
    const words = this.#words;
    const tag = this.#tag;
    for (let word = 0; word < tagWords; word += 1) {
      if (words[at + word] !== tag[word]) return false;
    }
    return !isEmpty(words, at);
  }
}

function isEmpty(words: Uint32Array, at: number): boolean {
  return words[at + tagWords]! >>> segmentBits === 0;
}
