import { recordBytesInBatch } from "../../log/batch-format.ts";
import type { SegmentTable } from "../../log/segment-table.ts";
import { type MemoryParts, memoryPartsDefault } from "../../memory/memory-budget.ts";
import { visitPairs } from "../../platform/kv-batch.ts";
import { KvLookUps } from "../../platform/kv-look-ups.ts";
import type { Kv, KvChange } from "../../platform/platform.ts";
import { ChangedLocations } from "./changed-locations.ts";
import { LocationCache } from "./location-cache.ts";
import {
  type ChunkEntry,
  chunkKvKey,
  chunkKvKeyBytes,
  decodeChunkEntry,
  encodeChunkEntry,
  indexEnd,
  indexStart,
  isSameLocation,
  readChunkKey,
} from "./store-keys.ts";

/** A key as a latin1 string, the form that Map and our tables look up fastest. */
export function keyName(key: Buffer): string {
  return key.toString("latin1", 0, 32);
}

/** Keys in one synchronous read. After each, the store is asked again whether it may block. */
const blockingKeysMax = 16;
/** The most keys that wait to be looked up together. */
const expectedMax = 256;
const entriesPerScan = 1024;

/**
 * Maps chunk keys to locations in the log. The key-value store holds the entries of the last
 * checkpoint; later changes are in memory. An entry is stale once its segment is recycled.
 *
 * `find` is always right, but blocks the brick if it has to read the disk. So commands call `load`
 * first, which brings their entries into the cache, and background work uses `findMany`.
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
  readonly #lookUps: KvLookUps;
  /** See `findOrExpect`. */
  readonly #expected: string[] = [];
  readonly #loads = new Set<Promise<void>>();
  #isClosing = false;
  readonly #scratch = Buffer.alloc(chunkKvKeyBytes);

  constructor(
    kv: Kv,
    segments: SegmentTable,
    totals: { count: number; bytes: number },
    memory: Pick<MemoryParts, "locationCacheSlots"> = memoryPartsDefault,
  ) {
    this.#kv = kv;
    this.#segments = segments;
    this.#cache = new LocationCache(memory.locationCacheSlots);
    this.#lookUps = new KvLookUps(kv);
    this.count = totals.count;
    this.bytes = totals.bytes;
  }

  /** The memory of the cache, excluding changes that await a checkpoint. */
  get memoryBytes(): number {
    return this.#cache.memoryBytes;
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

  /** Like `find`, but returns undefined if it would have to wait for the disk. */
  findNow(key: Buffer, name = keyName(key)): ChunkEntry | null | undefined {
    const entry = this.#findInMemory(name);
    if (entry !== undefined) return this.#currentOrNull(entry);
    return this.#mayBlock() ? this.#currentOrNull(this.#lookUp(key, name)) : undefined;
  }

  /**
   * Brings the keys' entries into memory, so that `find` does not wait for the disk. Returns null
   * if that needed no waiting, as is nearly always so while the index fits into memory.
   */
  load(keys: readonly Buffer[]): Promise<void> | null {
    const unknown = this.loadNow(keys);
    if (unknown.length === 0) return null;
    const loading = this.#loadLater(unknown).finally(() => this.#loads.delete(loading));
    this.#loads.add(loading);
    return loading;
  }

  /**
   * Like `load`, but leaves out the keys that would have to wait, and returns them. A look-up among
   * sixteen costs a third of one that is made alone.
   */
  loadNow(keys: readonly Buffer[]): Buffer[] {
    const unknown = keys.filter((key) => this.#findInMemory(keyName(key)) === undefined);
    while (unknown.length > 0 && this.#mayBlock()) {
      const some = unknown.splice(-blockingKeysMax);
      this.#remember(some.map(keyName), this.#kv.getMany(some.map((key) => chunkKvKey(key))));
    }
    return unknown;
  }

  async #loadLater(keys: readonly Buffer[]): Promise<void> {
    const names = keys.map(keyName);
    const kvKeys = keys.map((key) => chunkKvKey(key));
    const version = this.storedVersion;
    const values = await this.#lookUps.read(kvKeys);
    // After a checkpoint the values may be stale. `find` reads them again, from RocksDB's cache.
    if (version === this.storedVersion) this.#remember(names, values);
  }

  #remember(names: readonly string[], values: readonly (Buffer | undefined)[]): void {
    for (const [at, name] of names.entries()) {
      // A running checkpoint may have cached the key's newer entry already.
      if (this.#findUnwritten(name) !== undefined) continue;
      const value = values[at];
      this.#cache.put(name, value === undefined ? null : decodeChunkEntry(value));
    }
  }

  #mayBlock(): boolean {
    return this.#kv.mayBlock() || this.#lookUps.isFull || this.#isClosing;
  }

  /** Resolves when the callers of `load` have gone on. No load waits afterwards. */
  async endLoads(): Promise<void> {
    this.#isClosing = true;
    await Promise.allSettled(this.#loads);
  }

  /** Looks in memory only. Returns undefined if the key-value store must be read. */
  #findInMemory(name: string): ChunkEntry | null | undefined {
    const changed = this.#findUnwritten(name);
    return changed === undefined ? this.#cache.get(name) : changed;
  }

  /** The key's change that is not durable yet, or undefined if it has none. */
  #findUnwritten(name: string): ChunkEntry | null | undefined {
    const changed = this.#changed.get(name);
    if (changed !== undefined || this.#collecting.size === 0) return changed;
    return this.#collecting.get(name);
  }

  /** A chunk beyond the end of its file counts as damaged before a search has marked it. */
  #currentOrNull(entry: ChunkEntry | null): ChunkEntry | null {
    if (entry === null) return null;
    const segment = this.#segments.byNumber.get(entry.segment);
    if (segment?.epoch !== entry.epoch) return null;
    const isLost = entry.offsetBytes + entry.lengthBytes > segment.lostFromBytes;
    return isLost ? { ...entry, damaged: true } : entry;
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
      const isQuick = kvKeys.length <= blockingKeysMax && this.#kv.mayBlock();
      values = isQuick ? this.#kv.getMany(kvKeys) : await this.#kv.getManyLater(kvKeys);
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

  /**
   * Like `find`, but returns undefined instead of reading the key-value store. The key is then
   * looked up together with the next one that must be, because the caller will ask again.
   */
  findOrExpect(key: Buffer): ChunkEntry | null | undefined {
    const name = keyName(key);
    const entry = this.#findInMemory(name);
    if (entry !== undefined) return this.#currentOrNull(entry);
    if (this.#expected.length < expectedMax) this.#expected.push(name);
    return undefined;
  }

  #lookUp(key: Buffer, name: string): ChunkEntry | null {
    if (this.#expected.length > 0) {
      const names = this.#expected.splice(0);
      const kvKeys = names.map((expected) => chunkKvKey(Buffer.from(expected, "latin1")));
      this.#remember(names, this.#kv.getMany(kvKeys));
      const loaded = this.#cache.get(name);
      if (loaded !== undefined) return loaded;
    }
    const value = this.#kv.get(chunkKvKey(key, this.#scratch));
    const entry = value === undefined ? null : decodeChunkEntry(value);
    this.#cache.put(name, entry);
    return entry;
  }

  /** Whether the entry's segment has not been recycled since. */
  isCurrent(entry: ChunkEntry): boolean {
    return this.#segments.byNumber.get(entry.segment)?.epoch === entry.epoch;
  }

  /**
   * Whether no other chunk can have been written to the location of `entry`, which was found when
   * `storedVersion` was `version`. A slot is used again only after a checkpoint.
   */
  isUnmoved(key: Buffer, entry: ChunkEntry, version: number): boolean {
    if (version === this.storedVersion) return this.isCurrent(entry);
    return isSameLocation(this.find(key), entry);
  }

  /** Scans the whole index for the chunks at some locations. Each entry is current when yielded. */
  async *search(isWanted: (entry: ChunkEntry) => boolean) {
    const keys = new Map(this.dirtyKeys().map((key) => [keyName(key), key]));
    for (let start: Buffer | null = indexStart; start !== null;) {
      const pairs = await this.#kv.scan({ start, end: indexEnd, limit: entriesPerScan });
      start = visitPairs(pairs, entriesPerScan, (bytes, _keyAt, valueAt, endAt) => {
        const entry = decodeChunkEntry(bytes, valueAt, endAt);
        if (entry === null || !isWanted(entry)) return;
        const key = readChunkKey(bytes, valueAt);
        keys.set(keyName(key), key);
      });
    }
    for (const key of keys.values()) {
      await this.load([key]);
      const entry = this.find(key);
      if (entry !== null && isWanted(entry)) yield { key, entry };
    }
  }

  /** Sets an entry. `previous` is the result of `find`. */
  set(name: string, entry: ChunkEntry, previous: ChunkEntry | null): void {
    this.#uncount(previous);
    this.#changed.set(name, entry);
    this.count += 1;
    this.bytes += entry.lengthBytes;
    this.#segments.addLive(
      entry.segment,
      entry.epoch,
      entry.offsetBytes,
      recordBytesInBatch(entry.lengthBytes),
    );
  }

  /** Removes a chunk, durably with the next checkpoint. `entry` is the result of `find`. */
  remove(name: string, entry: ChunkEntry): void {
    this.#uncount(entry);
    this.#changed.set(name, null);
  }

  /** Changes an entry that keeps its location. */
  update(name: string, entry: ChunkEntry): void {
    this.#changed.set(name, entry);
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
    this.#segments.addLive(
      entry.segment,
      entry.epoch,
      entry.offsetBytes,
      -recordBytesInBatch(entry.lengthBytes),
    );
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
