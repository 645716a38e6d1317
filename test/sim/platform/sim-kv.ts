import { assert } from "../../../brick/assert.ts";
import { decodeBatch, encodeBatch } from "../../../brick/platform/kv-batch.ts";
import { DiskError, type Kv, type KvChange } from "../../../brick/platform/platform.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import type { Guard } from "./sim-clock.ts";

/** A crash may undo at most this many batches. Older ones are durable, as if flushed. */
const unsyncedBatchesMax = 4096;
const leafKeysMax = 256;

/** The chances that a batch write or a read fails. They may be changed at any time. */
export interface KvDials {
  kvErrorChance: number;
  kvReadErrorChance?: number;
  /** The chance that the store says that a synchronous read would wait for the disk. */
  kvColdChance?: number;
  /** What a thread then takes to read one key. */
  kvReadMs?: number;
}

/**
 * The content of one key-value store, which survives reboots. Keys are stored as latin1 strings,
 * which hash quickly and compare like the bytes.
 */
export class SimKvStore {
  /** What was read so far: synchronously, and (keys and ranges) on other threads. */
  readonly reads = { blockingKeys: 0, blockingRanges: 0, onThreads: 0 };
  readonly #values = new Map<string, Buffer>();
  /** All keys in sorted order, split into non-empty arrays like the leaves of a B-tree. */
  #leaves: string[][] = [];
  /** The undo records of batches that are not durable yet, oldest first. */
  #undo: [string, Buffer | undefined][][] = [];
  readonly #rotten = new Set<string>();
  /** A batch that failed with ENOSPC. The next open finds all of it or none of it. */
  #doubtful: readonly KvChange[] | null = null;

  get(key: string): Buffer | undefined {
    this.#checkSound(key);
    return this.#values.get(key);
  }

  /** Makes a random entry unreadable, as with a bad checksum, until it is written again. */
  rot(prng: Prng): boolean {
    const leaf = this.#leaves.length === 0 ? undefined : prng.pick(this.#leaves);
    if (leaf === undefined) return false;
    this.rotKey(prng.pick(leaf));
    return true;
  }

  rotKey(key: string): void {
    this.#rotten.add(key);
  }

  get isRotten(): boolean {
    return this.#rotten.size > 0;
  }

  #checkSound(key: string): void {
    if (this.#rotten.has(key)) throw new DiskError("EIO", "a block of the index has rotted");
  }

  /** Records a batch that failed with ENOSPC and may still have been stored. */
  doubt(batch: readonly KvChange[]): void {
    this.#doubtful = [...decodeBatch(encodeBatch(batch))];
  }

  /** Called on open: decides at random whether the batch that hit ENOSPC was stored. */
  settle(prng: Prng): void {
    if (this.#doubtful !== null && prng.chance(0.5)) this.apply(this.#doubtful, true);
    this.#doubtful = null;
  }

  /** A durable copy of the store. */
  copy(): SimKvStore {
    const copy = new SimKvStore();
    for (const [key, value] of this.#values) copy.#set(key, value);
    return copy;
  }

  get keyCount(): number {
    return this.#values.size;
  }

  apply(batch: readonly KvChange[], sync: boolean): void {
    const undo: [string, Buffer | undefined][] = [];
    for (const { key, value } of batch) {
      const name = key.toString("latin1");
      undo.push([name, this.#values.get(name)]);
      this.#set(name, value === null ? undefined : Buffer.from(value));
    }
    if (sync) this.#undo = [];
    else this.#undo.push(undo);
    if (this.#undo.length > unsyncedBatchesMax) this.#undo.splice(0, unsyncedBatchesMax / 2);
  }

  range(start: string, end: string, limit: number): [Buffer, Buffer][] {
    const found: [Buffer, Buffer][] = [];
    for (let leafAt = this.#leafOf(start); leafAt < this.#leaves.length; leafAt += 1) {
      const leaf = this.#leaves[leafAt]!;
      for (let at = lowerBound(leaf, start); at < leaf.length; at += 1) {
        const key = leaf[at]!;
        if (key >= end || found.length >= limit) return found;
        this.#checkSound(key);
        found.push([Buffer.from(key, "latin1"), Buffer.from(this.#values.get(key)!)]);
      }
    }
    return found;
  }

  /** Simulates a power cut: a random number of the newest unsynced batches are lost entirely. */
  crash(prng: Prng): void {
    const kept = prng.chance(0.3) ? 0 : prng.between(0, this.#undo.length);
    for (const batch of this.#undo.splice(kept).reverse()) {
      for (const [key, before] of batch.reverse()) this.#set(key, before);
    }
    this.#undo = [];
  }

  #set(key: string, value: Buffer | undefined): void {
    this.#rotten.delete(key);
    const known = this.#values.has(key);
    if (value !== undefined) {
      this.#values.set(key, value);
      if (!known) this.#insertKey(key);
    } else if (known) {
      this.#values.delete(key);
      this.#removeKey(key);
    }
  }

  /** Index of the last leaf whose first key is not greater than `key`, or 0 if there is none. */
  #leafOf(key: string): number {
    let low = 0;
    let high = this.#leaves.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#leaves[middle]![0]! <= key) low = middle + 1;
      else high = middle;
    }
    return low > 0 ? low - 1 : 0;
  }

  #insertKey(key: string): void {
    const leafAt = this.#leafOf(key);
    const leaf = this.#leaves[leafAt];
    if (leaf === undefined) {
      this.#leaves.push([key]);
      return;
    }
    leaf.splice(lowerBound(leaf, key), 0, key);
    if (leaf.length > leafKeysMax) {
      // Keys often arrive in ascending order. In that case the split leaves the left leaf full.
      const ascending = leafAt === this.#leaves.length - 1 && leaf[leaf.length - 1] === key;
      this.#leaves.splice(leafAt + 1, 0, leaf.splice(ascending ? leafKeysMax : leafKeysMax / 2));
    }
  }

  #removeKey(key: string): void {
    const leafAt = this.#leafOf(key);
    const leaf = this.#leaves[leafAt]!;
    const at = lowerBound(leaf, key);
    assert(leaf[at] === key);
    leaf.splice(at, 1);
    if (leaf.length === 0) this.#leaves.splice(leafAt, 1);
  }
}

/** What the key-value store needs from its simulated machine. */
export interface KvMachine {
  readonly dials: KvDials;
  readonly prng: Prng;
  /** Throws if the process that opened the store has crashed. */
  readonly guard: Guard;
  readonly hasSpace: () => boolean;
  /** Runs the action later, unless the process crashes first. By default, after a synced write. */
  readonly later: (action: () => void, delayMs?: number) => void;
}

/** Opens the key-value store for one run of the brick's process. */
export function openSimKv(
  store: SimKvStore,
  { dials, prng, guard, hasSpace, later }: KvMachine,
): Kv {
  let open = true;
  let failed = false;
  let writing = false;
  const checkSpace = () => {
    if (!hasSpace()) throw new DiskError("ENOSPC", "no space for the simulated key-value store");
  };
  checkSpace();
  store.settle(prng);
  const check = (change?: string) => {
    guard(change);
    assert(open, "the key-value store is closed");
  };
  const checkRead = () => {
    check();
    const chance = dials.kvReadErrorChance ?? 0;
    if (chance > 0 && prng.chance(chance)) {
      throw new DiskError("EIO", "the simulated key-value store failed to read");
    }
  };
  const write = (batch: readonly KvChange[], sync: boolean) => {
    if (dials.kvErrorChance > 0 && prng.chance(dials.kvErrorChance)) {
      throw new DiskError("EIO", "the simulated key-value store failed to write");
    }
    if (failed) throw new DiskError("ENOSPC", "no space was left for an earlier batch");
    failed = !hasSpace();
    if (failed) store.doubt(batch);
    checkSpace();
    store.apply(batch, sync);
  };
  const copy = (value: Buffer | undefined) =>
    value === undefined ? undefined : Buffer.from(value);
  const readNow = <T>(kind: keyof SimKvStore["reads"], count: number, read: () => T): T => {
    checkRead();
    store.reads[kind] += count;
    return read();
  };
  const readLater = <T>(count: number, read: () => T): Promise<T> => {
    checkRead();
    store.reads.onThreads += count;
    const halfMs = dials.kvColdChance ? (count * (dials.kvReadMs ?? 0)) / 2 : undefined;
    return new Promise((resolve) => {
      later(() => {
        const found = read();
        // Delay the result, so that it can be stale by the time the caller gets it.
        later(() => resolve(found), halfMs);
      }, halfMs);
    });
  };
  const get = (key: Buffer) => copy(store.get(key.toString("latin1")));
  return {
    mayBlock: () => !dials.kvColdChance || !prng.chance(dials.kvColdChance),
    get: (key) => readNow("blockingKeys", 1, () => get(key)),
    getMany: (keys) => readNow("blockingKeys", keys.length, () => keys.map(get)),
    getManyLater: (keys) => readLater(keys.length, () => keys.map(get)),
    write: (batch, { sync }) => {
      check(sync ? "synced batch" : "batch");
      assert(!writing, "a batch is being written");
      write(batch, sync);
    },
    writeLater: (batch, done) => {
      check("synced batch");
      assert(!writing, "a batch is being written");
      writing = true;
      const changes = [...decodeBatch(batch)];
      // The batch is stored some time before the caller is notified.
      later(() => {
        let failure: Error | null = null;
        try {
          write(changes, true);
        } catch (error) {
          if (!(error instanceof DiskError)) throw error;
          failure = error;
        }
        later(() => {
          writing = false;
          done(failure);
        });
      });
    },
    hasFailed: () => failed,
    unflushedBytes: () => 0,
    reopen: async () => {
      check();
      assert(!writing, "a batch is being written");
      checkSpace();
      store.settle(prng);
      failed = false;
    },
    range: (start, end, limit) =>
      readNow("blockingRanges", 1, () =>
        store.range(start.toString("latin1"), end.toString("latin1"), limit),
      ),
    scan: ({ start, end, limit }) =>
      readLater(1, () => {
        const found = store.range(start.toString("latin1"), end.toString("latin1"), limit);
        return encodeBatch(found.map(([key, value]) => ({ key, value })));
      }),
    close: async () => {
      check();
      assert(!writing, "a batch is being written");
      open = false;
    },
  };
}

function lowerBound(keys: readonly string[], key: string): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (keys[middle]! < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
