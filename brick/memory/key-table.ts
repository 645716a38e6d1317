import { assert } from "../assert.ts";

/** An entry of a `KeyTable`. Only the table may change `next`, its collision chain link. */
export interface Keyed<T> {
  /** The chunk's key as a latin1 string: one character per byte. */
  readonly name: string;
  next: T | null;
}

const bucketCount = 1024;

/**
 * A table of in-flight operations by chunk key. Unlike in a Map (see `NumberMap`), a removed entry
 * keeps nothing else alive. Keys are hashes, so their first bytes serve as the table's hash.
 */
export class KeyTable<T extends Keyed<T>> {
  size = 0;
  readonly #buckets = new Array<T | null>(bucketCount).fill(null);

  get(name: string): T | undefined {
    for (let at = this.#buckets[bucketOf(name)]!; at !== null; at = at.next!) {
      if (at.name === name) return at;
    }
    return undefined;
  }

  /** Adds an entry. The table must not already have one with the same `name`. */
  add(entry: T): void {
    const bucket = bucketOf(entry.name);
    entry.next = this.#buckets[bucket]!;
    this.#buckets[bucket] = entry;
    this.size += 1;
  }

  /** The entry must be in the table. */
  remove(entry: T): void {
    const bucket = bucketOf(entry.name);
    let before: T | null = null;
    let at: T | null = this.#buckets[bucket]!;
    while (at !== null && at !== entry) {
      before = at;
      at = at.next;
    }
    assert(at === entry, "the entry is not in the table");
    if (before === null) this.#buckets[bucket] = entry.next;
    else before.next = entry.next;
    entry.next = null;
    this.size -= 1;
  }

  /** Removes and returns all entries. */
  clear(): T[] {
    const all: T[] = [];
    for (const [bucket, first] of this.#buckets.entries()) {
      let at: T | null = first;
      while (at !== null) {
        const { next }: Keyed<T> = at;
        at.next = null;
        all.push(at);
        at = next;
      }
      this.#buckets[bucket] = null;
    }
    this.size = 0;
    return all;
  }
}

function bucketOf(name: string): number {
  return (name.charCodeAt(0) | (name.charCodeAt(1) << 8)) & (bucketCount - 1);
}
