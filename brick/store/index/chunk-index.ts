import { assert } from "../../assert.ts";
import { chunkKeyBytes } from "../../chunk/key.ts";
import type { Kv, KvChange } from "../../host/host.ts";
import { visitPairs } from "../../host/kv-batch.ts";
import { keyAfter } from "../../host/kv-key.ts";
import { recordBytesInBatch } from "../../log/batch-format.ts";
import type { SegmentTable } from "../../log/segment-table.ts";
import { type MemoryParts, memoryPartsDefault } from "../../memory/memory-budget.ts";
import { ChangedLocations } from "./changed-locations.ts";
import { GrowingKeyFilter } from "./growing-key-filter.ts";
import { LocationCache } from "./location-cache.ts";
import {
  type ChunkEntry,
  chunkKvKey,
  chunkKvKeyBytes,
  decodeChunkEntry,
  encodeChunkEntry,
  indexEnd,
  indexStart,
} from "./store-keys.ts";

/** A key as a latin1 string, the form that Map and our tables look up fastest. */
export function keyName(key: Buffer): string {
  return key.toString("latin1", 0, 32);
}

/** The state of the scan that fills a Bloom filter: the filter, and the next key to read. */
interface Learning {
  readonly filter: GrowingKeyFilter;
  from: Buffer;
}

/**
 * Maps chunk keys to locations in the log. The key-value store holds the entries of the last
 * checkpoint; later changes are in memory. An entry is stale once its segment is recycled. Most
 * look-ups are for new data that is not stored here. A Bloom filter answers those, once it has been
 * filled with all keys of the last checkpoint.
 */
export class ChunkIndex {
  count: number;
  bytes: number;
  /** Increments with each checkpoint, which makes earlier reads of the key-value store stale. */
  storedVersion = 0;
  readonly #kv: Kv;
  readonly #segments: SegmentTable;
  /** Changes since the last `collect`. Checkpoints keep their number bounded. */
  #changed = new ChangedLocations();
  /** The changes that a running checkpoint has taken with `collect`, until they are durable. */
  #collecting = new ChangedLocations();
  /** Caches recently written or read entries of the key-value store. */
  readonly #cache: LocationCache;
  readonly #filterBytesMax: number;
  readonly #scratch = Buffer.alloc(chunkKvKeyBytes);
  /** A Bloom filter of all keys; null until it has been filled. */
  #filter: GrowingKeyFilter | null = null;
  #learning: Learning | null;

  constructor(
    kv: Kv,
    segments: SegmentTable,
    totals: { count: number; bytes: number },
    memory: Pick<MemoryParts, "keyFilterBytes" | "locationCacheSlots"> = memoryPartsDefault,
  ) {
    this.#kv = kv;
    this.#segments = segments;
    this.#cache = new LocationCache(memory.locationCacheSlots);
    this.#filterBytesMax = memory.keyFilterBytes;
    this.count = totals.count;
    this.bytes = totals.bytes;
    this.#learning = { filter: this.#newFilter(totals.count), from: indexStart };
  }

  #newFilter(keys: number): GrowingKeyFilter {
    return new GrowingKeyFilter(keys, this.#filterBytesMax);
  }

  /** The memory of the cache and the filters, excluding changes that await a checkpoint. */
  get memoryBytes(): number {
    const filters = (this.#filter?.memoryBytes ?? 0) + (this.#learning?.filter.memoryBytes ?? 0);
    return this.#cache.memoryBytes + filters;
  }

  /** The number of changes since the last `collect`. */
  get dirtyCount(): number {
    return this.#changed.size;
  }

  find(key: Buffer, name = keyName(key)): ChunkEntry | null {
    let entry = this.#findInMemory(name);
    if (entry === undefined) entry = this.#lookUp(key, name);
    return this.#currentOrNull(entry);
  }

  /** Looks in memory only. Returns undefined if the key-value store must be read. */
  #findInMemory(name: string): ChunkEntry | null | undefined {
    const changed = this.#findUnwritten(name);
    if (changed !== undefined) return changed;
    if (this.#filter !== null && !this.#filter.mayHave(name)) return null;
    return this.#cache.get(name);
  }

  /** The key's change that is not durable yet, or undefined if it has none. */
  #findUnwritten(name: string): ChunkEntry | null | undefined {
    const changed = this.#changed.get(name);
    if (changed !== undefined || this.#collecting.size === 0) return changed;
    return this.#collecting.get(name);
  }

  #currentOrNull(entry: ChunkEntry | null): ChunkEntry | null {
    return entry !== null && this.isCurrent(entry) ? entry : null;
  }

  /**
   * Looks up many keys without blocking the thread. Each result is passed to `found` at once,
   * before it can become stale. Results are not cached, because bulk callers need each key only
   * once.
   */
  async findMany(
    keys: readonly Buffer[],
    found: (at: number, entry: ChunkEntry | null) => void,
  ): Promise<void> {
    const unknown: number[] = [];
    for (const [at, key] of keys.entries()) {
      const entry = this.#findInMemory(keyName(key));
      if (entry === undefined) unknown.push(at);
      else found(at, this.#currentOrNull(entry));
    }
    if (unknown.length === 0) return;
    const kvKeys = unknown.map((at) => chunkKvKey(keys[at]!));
    let version: number;
    let values: (Buffer | undefined)[];
    do {
      version = this.storedVersion;
      values = await this.#kv.getManyLater(kvKeys);
    } while (version !== this.storedVersion);
    for (const [nth, at] of unknown.entries()) {
      const value = values[nth];
      const stored = value === undefined ? null : decodeChunkEntry(value);
      found(at, this.findStored(keyName(keys[at]!), stored));
    }
  }

  /** Like `find`, when the caller has just read the key's entry from the key-value store. */
  findStored(name: string, stored: ChunkEntry | null): ChunkEntry | null {
    const changed = this.#findUnwritten(name);
    return this.#currentOrNull(changed === undefined ? stored : changed);
  }

  /** Like `find`, but reuses `entry`, which was found when `storedVersion` was `version`. */
  findAgain(key: Buffer, entry: ChunkEntry, version: number): ChunkEntry | null {
    if (version !== this.storedVersion) return this.find(key);
    return this.findStored(keyName(key), entry);
  }

  #lookUp(key: Buffer, name: string): ChunkEntry | null {
    const value = this.#kv.get(chunkKvKey(key, this.#scratch));
    const entry = value === undefined ? null : decodeChunkEntry(value);
    if (entry !== null) this.#cache.put(name, entry);
    return entry;
  }

  /** Whether the entry's segment has not been recycled since. */
  isCurrent(entry: ChunkEntry): boolean {
    return this.#segments.byNumber.get(entry.segment)?.epoch === entry.epoch;
  }

  /** Sets an entry. `previous` is the result of `find`. */
  set(name: string, entry: ChunkEntry, previous: ChunkEntry | null): void {
    this.#uncount(previous);
    this.#filter?.add(name);
    this.#learning?.filter.add(name);
    this.#changed.set(name, entry);
    this.count += 1;
    this.bytes += entry.lengthBytes;
    this.#segments.addLive(entry.segment, entry.epoch, recordBytesInBatch(entry.lengthBytes));
  }

  /** Removes a chunk, durably with the next checkpoint. `entry` is the result of `find`. */
  remove(name: string, entry: ChunkEntry): void {
    this.#uncount(entry);
    this.#changed.set(name, null);
  }

  markDamaged(key: Buffer, entry: ChunkEntry): void {
    this.#changed.set(keyName(key), { ...entry, damaged: true });
  }

  markWhole(key: Buffer, entry: ChunkEntry): void {
    this.#changed.set(keyName(key), { ...entry, damaged: false });
  }

  #uncount(entry: ChunkEntry | null): void {
    if (entry === null) return;
    this.count -= 1;
    this.bytes -= entry.lengthBytes;
    this.#segments.addLive(entry.segment, entry.epoch, -recordBytesInBatch(entry.lengthBytes));
  }

  get needsLearning(): boolean {
    return this.#learning !== null || this.#filter?.needsRebuild(this.count) === true;
  }

  /**
   * Adds up to `limit` stored keys to the filter, starting a new filter if the old one needs a
   * rebuild. Returns whether more keys remain.
   */
  learn(limit: number): boolean {
    const learning = this.#currentLearning();
    if (learning === null) return false;
    const found = this.#kv.range(learning.from, indexEnd, limit);
    for (const [kvKey] of found) learning.filter.add(keyName(kvKey.subarray(1)));
    return this.#advanceLearning(
      learning,
      found.length === limit ? keyAfter(found.at(-1)![0]) : null,
    );
  }

  /** Like `learn`, without blocking the thread. Only one call at a time. */
  async learnLater(limit: number): Promise<boolean> {
    const learning = this.#currentLearning();
    if (learning === null) return false;
    const pairs = await this.#kv.scan({ start: learning.from, end: indexEnd, limit });
    const next = visitPairs(pairs, limit, (bytes, _keyAt, valueAt) => {
      learning.filter.add(bytes.toString("latin1", valueAt - chunkKeyBytes, valueAt));
    });
    return this.#advanceLearning(learning, next);
  }

  #currentLearning(): Learning | null {
    if (this.#learning !== null || this.#filter?.needsRebuild(this.count) !== true)
      return this.#learning;
    this.#learning = { filter: this.#newFilter(this.count), from: indexStart };
    // The scan reads only the key-value store, so add the keys changed since the last checkpoint.
    for (const changes of [this.#collecting, this.#changed]) {
      for (const [key] of changes) this.#learning.filter.add(keyName(key));
    }
    return this.#learning;
  }

  /** Records progress up to key `next`, or to the end. Returns whether there is more to read. */
  #advanceLearning(learning: Learning, next: Buffer | null): boolean {
    assert(learning === this.#learning, "only one scan fills the filter at a time");
    if (next !== null) {
      learning.from = next;
      return true;
    }
    this.#filter = learning.filter;
    this.#learning = null;
    return false;
  }

  /** All changes that are not durable yet, as of now. Call `collected` when they are. */
  collect(): Iterable<KvChange> {
    if (this.#collecting.size === 0) {
      [this.#collecting, this.#changed] = [this.#changed, this.#collecting];
    } else {
      // The last checkpoint failed: its changes are handed out again, with the newer ones.
      for (const [key, entry] of this.#changed) this.#collecting.set(keyName(key), entry);
      this.#changed.clear();
    }
    return this.#yieldChanges();
  }

  /**
   * Yields the changes for a checkpoint, and caches them, since a writer often reads its data soon.
   * Until all are yielded, look-ups find them in `#collecting`, not in the stale cache.
   */
  *#yieldChanges(): IterableIterator<KvChange> {
    for (const [key, entry] of this.#collecting) {
      if (entry === null) this.#cache.drop(keyName(key));
      else this.#cache.put(keyName(key), entry);
      yield { key: chunkKvKey(key), value: entry === null ? null : encodeChunkEntry(entry) };
    }
  }

  /** Keys of existing chunks whose entries are not known to be durable. */
  dirtyKeys(): Buffer[] {
    const keys = new Map<string, Buffer>();
    for (const changes of [this.#collecting, this.#changed]) {
      for (const [key, entry] of changes) {
        if (entry === null) keys.delete(keyName(key));
        else keys.set(keyName(key), Buffer.from(key));
      }
    }
    return [...keys.values()];
  }

  /** Call when the changes from the last `collect` are durable. */
  collected(): void {
    this.storedVersion += 1;
    this.#collecting.clear();
  }
}
