import { chunkKeyBytes } from "../../chunk/key.ts";
import {
  noOwner,
  type OwnedKey,
  type Owner,
  ownerInWords,
  setOwnerWords,
} from "../../chunk/owner.ts";

/**
 * A mark is five words of 32 bits: the first eight bytes of a chunk's key, its last two bytes with
 * the mark's kind, and the owner. The last bytes tell a chunk from its fragments, whose names
 * differ only there.
 */
export const markWords = 5;
const ownerWord = 3;

/** A mark says that the map names a chunk, or that the brick has dropped it for a release. */
export const markKind = { live: 0, released: 1 } as const;
export type MarkKind = (typeof markKind)[keyof typeof markKind];

export function writeMark(
  words: Uint32Array,
  at: number,
  { key, owner }: OwnedKey,
  kind: MarkKind,
): void {
  words[at] = key.readUInt32BE(0);
  words[at + 1] = key.readUInt32BE(4);
  words[at + 2] = (key.readUInt16BE(chunkKeyBytes - 2) << 16) | kind;
  setOwnerWords(words, at + ownerWord, owner);
}

/** What a mark keeps of this key, as a string. */
export function markName(key: Buffer): string {
  return nameOf(key.readUInt32BE(0), key.readUInt32BE(4), key.readUInt16BE(chunkKeyBytes - 2));
}

function nameOf(high: number, low: number, last: number): string {
  return String.fromCharCode(high >>> 16, high, low >>> 16, low, last);
}

export const tableSlotBytes = 4 * markWords + 1;
const loadMax = 7 / 8;
const used = 1;
const matched = 2;

/** The marks of one range of keys, in a hash table with open addressing. Equal marks merge. */
export class MarkTable {
  readonly #words: Uint32Array;
  readonly #flags: Uint8Array;
  #size = 0;

  /** Makes room for `count` marks, within `slotsMax`, which is a power of two. */
  constructor(count: number, slotsMax: number) {
    const slots = Math.min(slotsMax, 2 ** Math.ceil(Math.log2(2 * count + 8)));
    this.#words = new Uint32Array(slots * markWords);
    this.#flags = new Uint8Array(slots);
  }

  /** Adds the live marks among these. Returns false if the table is too small for them. */
  addAll(marks: Uint32Array): boolean {
    const words = this.#words;
    const flags = this.#flags;
    for (let at = 0; at < marks.length; at += markWords) {
      if ((marks[at + 2]! & 0xffff) !== markKind.live) continue;
      const slot = this.#slotOf(marks[at]!, marks[at + 1]!, marks[at + 2]! >>> 16);
      const to = slot * markWords;
      if (flags[slot] === 0) {
        this.#size += 1;
        if (this.#size > loadMax * flags.length) return false;
        flags[slot] = used;
        for (let word = 0; word < markWords; word += 1) words[to + word] = marks[at + word]!;
      } else if (this.ownerOf(slot) !== ownerInWords(marks, at + ownerWord)) {
        setOwnerWords(words, to + ownerWord, noOwner);
      }
    }
    return true;
  }

  /** Counts a chunk as found if one of these says that the owner of all its marks was released. */
  matchReleased(marks: Uint32Array): void {
    for (let at = 0; at < marks.length; at += markWords) {
      if ((marks[at + 2]! & 0xffff) !== markKind.released) continue;
      const slot = this.#slotOf(marks[at]!, marks[at + 1]!, marks[at + 2]! >>> 16);
      if (this.ownerOf(slot) === ownerInWords(marks, at + ownerWord)) this.noteMatched(slot);
    }
  }

  /** The slot of the mark for the key, or -1. Several keys may have the same mark. */
  find(key: Buffer): number {
    const last = key.readUInt16BE(chunkKeyBytes - 2);
    const slot = this.#slotOf(key.readUInt32BE(0), key.readUInt32BE(4), last);
    return this.#flags[slot] === 0 ? -1 : slot;
  }

  /** The owner of all marks in the slot, or `noOwner` if they differ. */
  ownerOf(slot: number): Owner {
    return ownerInWords(this.#words, slot * markWords + ownerWord);
  }

  noteMatched(slot: number): void {
    this.#flags[slot]! |= matched;
  }

  /** The names of the marks for which no chunk was found. */
  *unmatched(): IterableIterator<string> {
    const words = this.#words;
    for (let slot = 0; slot < this.#flags.length; slot += 1) {
      if ((this.#flags[slot]! & (used | matched)) !== used) continue;
      const at = slot * markWords;
      yield nameOf(words[at]!, words[at + 1]!, words[at + 2]! >>> 16);
    }
  }

  /** The slot that holds this mark, or the empty one where it would go. */
  #slotOf(high: number, low: number, last: number): number {
    const words = this.#words;
    const mask = this.#flags.length - 1;
    for (let slot = low & mask; ; slot = (slot + 1) & mask) {
      if (this.#flags[slot] === 0) return slot;
      const at = slot * markWords;
      if (words[at] === high && words[at + 1] === low && words[at + 2]! >>> 16 === last)
        return slot;
    }
  }
}
