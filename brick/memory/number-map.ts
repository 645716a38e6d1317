/**
 * A Map whose keys are non-negative safe integers, for entries that come and go with every command.
 *
 * When V8's own Map replaces its table, the old table keeps a link to the new one, for iterators.
 * Once an old table is in the old generation, it keeps all later tables and their values alive, and
 * each scavenge copies them until the next full collection. That cost a fifth of all CPU time and
 * pauses of 50 ms. Here a table is cleaned in place, and no table links to another.
 *
 * Iterates in insertion order. Keys may be deleted during an iteration; keys that are set meanwhile
 * may or may not be visited.
 */
export class NumberMap<V> {
  size = 0;
  /** Hash table with open addressing, twice as long as the slots: 0 is empty, else slot + 1. */
  #buckets: Int32Array;
  #keys: Float64Array;
  #values: (V | undefined)[];
  /** How many slots have been filled, including those of deleted entries. */
  #filled = 0;

  constructor(entries?: Iterable<readonly [number, V]>) {
    this.#buckets = new Int32Array(2 * slotsMin);
    this.#keys = new Float64Array(slotsMin);
    this.#values = new Array<V | undefined>(slotsMin).fill(undefined);
    if (entries !== undefined) for (const [key, value] of entries) this.set(key, value);
  }

  get(key: number): V | undefined {
    const bucket = this.#find(key);
    return bucket < 0 ? undefined : this.#values[this.#buckets[bucket]! - 1];
  }

  has(key: number): boolean {
    return this.#find(key) >= 0;
  }

  set(key: number, value: V): this {
    const found = this.#find(key);
    if (found >= 0) {
      this.#values[this.#buckets[found]! - 1] = value;
      return this;
    }
    if (this.#filled === this.#keys.length) this.#makeSpace();
    const slot = this.#filled;
    this.#filled += 1;
    this.size += 1;
    this.#keys[slot] = key;
    this.#values[slot] = value;
    this.#put(slot, key);
    return this;
  }

  delete(key: number): boolean {
    const found = this.#find(key);
    if (found < 0) return false;
    const slot = this.#buckets[found]! - 1;
    this.#keys[slot] = hole;
    this.#values[slot] = undefined;
    this.size -= 1;
    this.#close(found);
    if (this.size === 0) this.#filled = 0;
    return true;
  }

  clear(): void {
    if (this.#filled === 0) return;
    this.#buckets.fill(0);
    this.#values.fill(undefined);
    this.#filled = 0;
    this.size = 0;
  }

  *keys(): IterableIterator<number> {
    for (let slot = 0; slot < this.#filled; slot += 1) {
      if (this.#keys[slot] !== hole) yield this.#keys[slot]!;
    }
  }

  *values(): IterableIterator<V> {
    for (let slot = 0; slot < this.#filled; slot += 1) {
      if (this.#keys[slot] !== hole) yield this.#values[slot] as V;
    }
  }

  *[Symbol.iterator](): IterableIterator<[number, V]> {
    for (let slot = 0; slot < this.#filled; slot += 1) {
      if (this.#keys[slot] !== hole) yield [this.#keys[slot]!, this.#values[slot] as V];
    }
  }

  /** The index in `#buckets` of the key's slot, or -1. */
  #find(key: number): number {
    const buckets = this.#buckets;
    const mask = buckets.length - 1;
    for (let bucket = hashOf(key) & mask; ; bucket = (bucket + 1) & mask) {
      const slot = buckets[bucket]!;
      if (slot === 0) return -1;
      if (this.#keys[slot - 1] === key) return bucket;
    }
  }

  #put(slot: number, key: number): void {
    const buckets = this.#buckets;
    const mask = buckets.length - 1;
    let bucket = hashOf(key) & mask;
    while (buckets[bucket] !== 0) bucket = (bucket + 1) & mask;
    buckets[bucket] = slot + 1;
  }

  /** Empties a bucket, and shifts back later entries that had collided with it. */
  #close(bucket: number): void {
    const buckets = this.#buckets;
    const mask = buckets.length - 1;
    let empty = bucket;
    for (let next = (bucket + 1) & mask; ; next = (next + 1) & mask) {
      const slot = buckets[next]!;
      if (slot === 0) break;
      const home = hashOf(this.#keys[slot - 1]!) & mask;
      // An entry stays if its home bucket lies between the empty bucket and itself, cyclically.
      if (((next - home) & mask) < ((next - empty) & mask)) continue;
      buckets[empty] = slot;
      empty = next;
    }
    buckets[empty] = 0;
  }

  /** When all slots are used: compacts them if many are holes, else doubles the tables. */
  #makeSpace(): void {
    const keys = this.#keys;
    const values = this.#values;
    const slots = keys.length;
    if (2 * this.size > slots) {
      this.#keys = new Float64Array(2 * slots);
      this.#values = new Array<V | undefined>(2 * slots).fill(undefined);
      this.#buckets = new Int32Array(4 * slots);
    } else this.#buckets.fill(0);
    let to = 0;
    for (let slot = 0; slot < slots; slot += 1) {
      const key = keys[slot]!;
      if (key === hole) continue;
      const value = values[slot];
      values[slot] = undefined;
      this.#keys[to] = key;
      this.#values[to] = value;
      this.#put(to, key);
      to += 1;
    }
    this.#filled = to;
  }
}

const slotsMin = 8;
/** Marks the slot of a deleted entry. */
const hole = -1;

/** Mixes the bits: most keys count up, and some differ only in their high half. */
function hashOf(key: number): number {
  const low = key | 0;
  const mixed = Math.imul(low ^ ((key / 2 ** 32) | 0), 0x9e3779b1);
  return mixed ^ (mixed >>> 15);
}
