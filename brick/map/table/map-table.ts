import { assert } from "../../assert.ts";
import { LinkedSet } from "../../memory/linked-set.ts";
import { copyIfPinning } from "../../memory/small-buffers.ts";
import { keyAfter } from "../../platform/kv-key.ts";
import type { Kv, KvChange } from "../../platform/platform.ts";
import {
  addCached,
  type Bucket,
  bucketOf,
  type CachedRecord,
  cachedIn,
  costBytes,
  decode,
  earlier,
  entryBytes,
  findCached,
  firstCached,
  keyOf,
  mergeInto,
  removeCached,
  type Table,
  type TableEntry,
  tableId,
} from "./cached-records.ts";
import { decodeGrain, encodeGrain, type Grain } from "./grain.ts";
import {
  type GrainKey,
  keyIn,
  keyPrefix,
  keysBetween,
  noteByte,
  noteKey,
  parseKey,
  recordKey,
  recordsEnd,
  stateByte,
  stateKey,
  type TableKind,
  tablePrefix,
  uint32Max,
} from "./map-table-keys.ts";
import { type IsLive, TableSweep } from "./table-sweep.ts";

export interface MapTableOptions {
  readonly cacheEntriesMax: number;
  readonly cacheBytesMax: number;
}

const optionsDefault: MapTableOptions = {
  cacheEntriesMax: 16_384,
  cacheBytesMax: 32 * 1024 * 1024,
};

/** Up to this many grains are read key by key: opening an iterator costs as much as eight reads. */
const singlesMax = 8;
/** The most records that are read ahead in one call. */
const expectedMax = 512;
/** How many of the records kept for snapshots are read from the store in one page. */
const pastPageMax = 64;

/** The record of a grain, decoded and as it is stored. */
export type FoundRecord = Pick<TableEntry, "grain" | "value" | "bytes">;

/** Stands in for the key-value store. While it is not complete, its answers may be made up. */
export interface StoredReads extends Pick<Kv, "get" | "range"> {
  readonly isComplete: boolean;
}

/** A pending write that bypasses the record cache, such as a shard's state or a deletion. */
interface UncachedChange {
  readonly key: Buffer;
  readonly bytes: Buffer | null;
}

/**
 * The map tables of one brick. Changes gather in memory until a checkpoint collects them; records
 * read from the key-value store are cached. A cache entry is dirty (changed since the last
 * collection), collecting (on its way into the store), both, or clean. Only clean entries are
 * evicted.
 *
 * Without cached records, small writes take 10 % more of the main threads' time.
 */
export class MapTable {
  /** The records that `scan` has returned, for whatever purpose, and their encoded size. */
  scannedCount = 0;
  scannedBytes = 0;
  readonly #options: MapTableOptions;
  #kv: Kv | null = null;
  /** Set while `runOver` runs a query. */
  #storedReads: StoredReads | null = null;
  readonly #tables = new Map<number, Table>();
  #bucketLast: Bucket | null = null;
  /** It holds no buckets, because an eviction may remove a bucket from its table. */
  readonly #expected: { table: Table; key: GrainKey }[] = [];
  /** The changed cache entries. It may still list entries of dropped tables, which are skipped. */
  #dirty: CachedRecord[] = [];
  #dirtyBytes = 0;
  #collecting: CachedRecord[] = [];
  #collectingBytes = 0;
  /** The eviction order, by the clock algorithm: a used entry gets a second chance at the end. */
  readonly #clean = new LinkedSet<CachedRecord>();
  #cleanBytes = 0;
  #uncachedDirty = new Map<string, UncachedChange>();
  #uncachedCollecting = new Map<string, UncachedChange>();
  readonly #sweep = new TableSweep();
  #checkpointCount = 0;

  constructor(options: Partial<MapTableOptions> = {}) {
    this.#options = { ...optionsDefault, ...options };
  }

  attach(kv: Kv): void {
    assert(this.#kv === null);
    this.#kv = kv;
  }

  /** Increments with each checkpoint, which makes earlier reads of the key-value store stale. */
  get storedVersion(): number {
    return this.#checkpointCount;
  }

  /** Runs a query with `reads` in the place of the key-value store. */
  runOver<T>(reads: StoredReads, query: () => T): T {
    this.#storedReads = reads;
    try {
      return query();
    } finally {
      this.#storedReads = null;
    }
  }

  get(kind: TableKind, shard: number, incarnation: number, key: GrainKey): Grain | undefined {
    const record = this.getRecord(kind, shard, incarnation, key);
    return record === undefined ? undefined : decode(record);
  }

  /** Returns the encoded record, already validated. The caller must not modify it. */
  getRecord(
    kind: TableKind,
    shard: number,
    incarnation: number,
    key: GrainKey,
  ): Buffer | undefined {
    let bucket = this.#bucket(kind, shard, incarnation, key.branch);
    let entry = findCached(bucket, key);
    if (entry === undefined && this.#expected.length > 0 && this.#storedReads === null) {
      this.#loadExpected();
      bucket = this.#bucket(kind, shard, incarnation, key.branch);
      entry = findCached(bucket, key);
    }
    if (entry === undefined) {
      const bytes = this.#store().get(recordKey(bucket.table, key)) ?? null;
      if (bytes !== null) decode(bytes);
      else if (this.#storedReads?.isComplete === false) return undefined;
      entry = addCached(bucket, key, bytes);
      this.#cache(entry);
    }
    entry.used = true;
    return entry.bytes ?? undefined;
  }

  /**
   * Announces a `getRecord` of the base table. The first one that misses the cache reads all
   * announced records in one call, which costs less than half of reading them singly.
   */
  expect(shard: number, incarnation: number, key: GrainKey): void {
    const bucket = this.#bucket("base", shard, incarnation, key.branch);
    if (findCached(bucket, key) !== undefined) return;
    if (this.#expected.length < expectedMax) this.#expected.push({ table: bucket.table, key });
  }

  #loadExpected(): void {
    const expected = this.#expected.splice(0);
    const values = this.#kv!.getMany(expected.map(({ table, key }) => recordKey(table, key)));
    for (const [at, { table, key }] of expected.entries()) {
      const bytes = values[at] ?? null;
      if (table.dropped) continue;
      const bucket = this.#bucket("base", table.shard, table.incarnation, key.branch);
      if (findCached(bucket, key) !== undefined) continue;
      // A damaged record is left for its own reader to report.
      if (bytes === null || decodeGrain(bytes) !== null) this.#cache(addCached(bucket, key, bytes));
    }
  }

  /** Writes a record, or removes it if `grain` is null. The next checkpoint persists the change. */
  put(
    kind: TableKind,
    shard: number,
    incarnation: number,
    key: GrainKey,
    grain: Grain | null,
  ): void {
    this.putRecord(kind, shard, incarnation, key, grain === null ? null : encodeGrain(grain));
  }

  putRecord(
    kind: TableKind,
    shard: number,
    incarnation: number,
    key: GrainKey,
    bytes: Buffer | null,
  ): void {
    const bucket = this.#bucket(kind, shard, incarnation, key.branch);
    let entry = findCached(bucket, key);
    if (entry === undefined) {
      entry = addCached(bucket, key, bytes);
      entry.used = true;
    } else {
      this.#uncache(entry);
      if (entry.dirty) this.#dirtyBytes -= costBytes(entry);
      entry.bytes = bytes;
    }
    this.#dirtyBytes += costBytes(entry);
    if (entry.dirty) return;
    entry.dirty = true;
    this.#dirty.push(entry);
  }

  /**
   * Returns up to `limit` records in key order, after `after` (null: from the start) and up to
   * `last` (null: to the end). `next` is the cursor for the following call, or null at the end.
   * Changes between two calls may or may not be seen. If the caller has `read` the range from the
   * store since the last checkpoint, the store is not asked, and the page may be short or empty.
   */
  scan(
    kind: TableKind,
    shard: number,
    incarnation: number,
    after: GrainKey | null,
    limit: number,
    last: GrainKey | null = null,
    read?: readonly [Buffer, Buffer][],
  ): { entries: TableEntry[]; next: GrainKey | null } {
    assert(limit >= 1);
    const prefix = tablePrefix(kind, shard, incarnation);
    const table = this.#tables.get(tableId(kind, shard, incarnation));
    const entries: TableEntry[] = [];
    let position = after;
    while (entries.length < limit) {
      const want = limit - entries.length;
      const { start, end } = keysBetween(prefix, position, last);
      const stored = read ?? this.#store().range(start, end, want);
      // Each page, stored and cached, is complete only up to its last key (null: to the end).
      const storedTo = stored.length < want ? last : parseKey(stored.at(-1)![0]);
      const changed = table === undefined ? [] : firstCached(table, position, storedTo, want);
      const changedTo = changed.length < want ? last : keyOf(changed.at(-1)!);
      const until = earlier(storedTo, changedTo);
      mergeInto(entries, limit, stored, changed, until);
      this.scannedCount += entries.length - (limit - want);
      for (const { bytes } of entries.slice(limit - want)) this.scannedBytes += bytes.length;
      if (entries.length >= limit) break;
      if (until === last) return { entries, next: null };
      if (read !== undefined) return { entries, next: until };
      position = until;
    }
    const { branch, grain, generation } = entries.at(-1)!;
    return { entries, next: { branch, grain, generation } };
  }

  /** The live (not snapshot) records of `count` consecutive grains, in order. */
  lookup(
    shard: number,
    incarnation: number,
    branch: number,
    firstGrain: number,
    count: number,
  ): FoundRecord[] {
    const prefix = tablePrefix("base", shard, incarnation);
    const keyAt = (grain: number) => keyIn(prefix, { branch, grain, generation: 0 });
    const cached = this.#tables.get(tableId("base", shard, incarnation))?.branches.get(branch);
    const stored = new Map<number, Buffer>();
    if (count > singlesMax) {
      const pairs = this.#store().range(keyAt(firstGrain), keyAt(firstGrain + count), count);
      for (const [key, bytes] of pairs) stored.set(parseKey(key).grain, bytes);
    }
    const found: FoundRecord[] = [];
    for (let grain = firstGrain; grain < firstGrain + count; grain += 1) {
      const known = cached?.entries.get(grain);
      const inStore = () =>
        count > singlesMax ? stored.get(grain) : this.#store().get(keyAt(grain));
      const bytes = known === undefined ? inStore() : known.bytes;
      if (bytes) found.push({ grain, value: decode(bytes), bytes });
    }
    return found;
  }

  /**
   * Finds a snapshot's records: for each of `count` grains, the first one saved in this generation
   * or later, if any. Records without extents are skipped. `branch` comes from `pastBranch`.
   */
  lookupPast(
    shard: number,
    incarnation: number,
    branch: number,
    firstGrain: number,
    count: number,
    generation: number,
  ): TableEntry[] {
    const found: TableEntry[] = [];
    const endGrain = firstGrain + count;
    const last = { branch, grain: endGrain - 1, generation: uint32Max };
    const before = (grain: number) => ({ branch, grain, generation: generation - 1 });
    const limit = Math.min(count, pastPageMax);
    let after: GrainKey = before(firstGrain);
    while (after.grain < endGrain) {
      const page = this.scan("base", shard, incarnation, after, limit, last);
      for (const entry of page.entries) {
        const isWanted = entry.generation >= generation && entry.value.extents.length > 0;
        if (isWanted && found.at(-1)?.grain !== entry.grain) found.push(entry);
      }
      if (page.next === null) break;
      after = page.next;
      // Seek instead of scanning on: a grain may have thousands of other snapshot records.
      if (after.grain === found.at(-1)?.grain) after = before(after.grain + 1);
      else if (after.generation < generation) after = before(after.grain);
    }
    return found;
  }

  /**
   * The first grain from `firstGrain` on that may have a record of this branch, or `endGrain` if
   * none below it has. A record that was just removed still counts.
   */
  firstRecorded(
    shard: number,
    incarnation: number,
    branch: number,
    firstGrain: number,
    endGrain: number,
  ): number {
    assert(firstGrain > 0 && firstGrain <= endGrain);
    const prefix = tablePrefix("base", shard, incarnation);
    const below = (grain: number) => ({ branch, grain: grain - 1, generation: uint32Max });
    const [after, last] = [below(firstGrain), below(endGrain)];
    const keyFrom = (key: GrainKey) => keyAfter(keyIn(prefix, key));
    const [stored] = this.#store().range(keyFrom(after), keyFrom(last), 1);
    const table = this.#tables.get(tableId("base", shard, incarnation));
    const [cached] = table === undefined ? [] : firstCached(table, after, last, 1);
    return Math.min(stored ? parseKey(stored[0]).grain : endGrain, cached?.grain ?? endGrain);
  }

  getState(shard: number): Buffer | undefined {
    return this.#getUncached(stateKey(shard));
  }

  putState(shard: number, state: Buffer | null): void {
    this.#putUncached(stateKey(shard), state);
  }

  /** The checkpointed replica state of every shard, in shard order. */
  states(): { shard: number; state: Buffer }[] {
    const byShard = new Map<number, Buffer | null>();
    const end = Buffer.from([keyPrefix, noteByte]);
    // Shards are 16-bit numbers.
    for (const [key, state] of this.#store().range(recordsEnd, end, 2 ** 16)) {
      byShard.set(key.readUInt16BE(2), state);
    }
    for (const changes of [this.#uncachedCollecting, this.#uncachedDirty]) {
      for (const { key, bytes } of changes.values()) {
        if (key[1] === stateByte) byShard.set(key.readUInt16BE(2), bytes);
      }
    }
    const states: { shard: number; state: Buffer }[] = [];
    for (const [shard, state] of byShard) if (state !== null) states.push({ shard, state });
    return states.sort((a, b) => a.shard - b.shard);
  }

  getNote(name: string): Buffer | undefined {
    return this.#getUncached(noteKey(name));
  }

  putNote(name: string, bytes: Buffer | null): void {
    this.#putUncached(noteKey(name), bytes);
  }

  /** Returns all unpersisted changes as one batch. Call `collected` once the store has them. */
  collect(): Iterable<KvChange> {
    for (const entry of this.#dirty) {
      if (!entry.dirty) continue;
      entry.dirty = false;
      if (entry.collecting) continue;
      entry.collecting = true;
      this.#collecting.push(entry);
      this.#collectingBytes += costBytes(entry);
    }
    this.#dirty = [];
    this.#dirtyBytes = 0;
    for (const [name, change] of this.#uncachedDirty) this.#uncachedCollecting.set(name, change);
    this.#uncachedDirty = new Map();
    const records = this.#collecting.map(({ bytes }) => bytes);
    return changesOf(this.#collecting, records, [...this.#uncachedCollecting.values()]);
  }

  /** Call when the key-value store has written the last collected batch. */
  collected(): void {
    this.#checkpointCount += 1;
    const written = new Set(this.#collecting.map(({ bucket }) => bucket.table));
    for (const table of written) this.#sweep.noteWritten(table);
    for (const entry of this.#collecting) {
      entry.collecting = false;
      if (entry.dirty || entry.bucket.table.dropped) continue;
      // A cold record would keep the slab that it shares with old versions of hot ones.
      entry.bytes &&= copyIfPinning(entry.bytes);
      this.#cache(entry);
    }
    this.#collecting = [];
    this.#collectingBytes = 0;
    this.#uncachedCollecting = new Map();
  }

  /** The memory used by changes that are not persisted yet. */
  get dirtyBytes(): number {
    const uncachedCount = this.#uncachedDirty.size + this.#uncachedCollecting.size;
    return this.#dirtyBytes + this.#collectingBytes + uncachedCount * entryBytes;
  }

  /**
   * Removes up to `limit` records of tables that are not live, and returns the count. The removals
   * are persisted by a checkpoint like other changes, so a table survives if the log record that
   * discarded it is lost.
   */
  sweep(isLive: IsLive, limit: number): number {
    for (const table of this.#tables.values()) {
      if (!isLive(table)) this.#drop(table);
    }
    const keys = this.#sweep.step(this.kv, isLive, limit);
    for (const key of keys) this.#putUncached(key, null);
    return keys.length;
  }

  get kv(): Kv {
    assert(this.#kv !== null);
    return this.#kv;
  }

  #store(): Pick<Kv, "get" | "range"> {
    assert(this.#kv !== null, "the map table has no key-value store yet");
    return this.#storedReads ?? this.#kv;
  }

  /** Drops a table from memory. A running checkpoint may still write its changes to the store. */
  #drop(table: Table): void {
    table.dropped = true;
    this.#tables.delete(tableId(table.kind, table.shard, table.incarnation));
    if (this.#bucketLast?.table === table) this.#bucketLast = null;
    for (const bucket of table.branches.values()) {
      for (const entry of cachedIn(bucket)) {
        if (entry.dirty) this.#dirtyBytes -= costBytes(entry);
        entry.dirty = false;
        this.#uncache(entry);
      }
    }
  }

  #getUncached(key: Buffer): Buffer | undefined {
    const name = key.toString("latin1");
    const change = this.#uncachedDirty.get(name) ?? this.#uncachedCollecting.get(name);
    return change === undefined ? this.#store().get(key) : (change.bytes ?? undefined);
  }

  #putUncached(key: Buffer, bytes: Buffer | null): void {
    this.#uncachedDirty.set(key.toString("latin1"), { key, bytes });
  }

  #bucket(kind: TableKind, shard: number, incarnation: number, branch: number): Bucket {
    const last = this.#bucketLast;
    if (
      last !== null &&
      last.branch === branch &&
      last.table.shard === shard &&
      last.table.incarnation === incarnation &&
      last.table.kind === kind
    ) {
      return last;
    }
    const id = tableId(kind, shard, incarnation);
    let table = this.#tables.get(id);
    if (table === undefined) {
      table = { kind, shard, incarnation, branches: new Map(), dropped: false };
      this.#tables.set(id, table);
    }
    const bucket = bucketOf(table, branch);
    this.#bucketLast = bucket;
    return bucket;
  }

  #cache(entry: CachedRecord): void {
    const clean = this.#clean;
    entry.listNode = clean.enter(entry);
    this.#cleanBytes += costBytes(entry);
    const { cacheEntriesMax, cacheBytesMax } = this.#options;
    while (clean.size > cacheEntriesMax || this.#cleanBytes > cacheBytesMax) {
      const victim = clean.first!;
      if (victim.used) {
        victim.used = false;
        clean.leave(victim.listNode!);
        victim.listNode = clean.enter(victim);
      } else {
        this.#uncache(victim);
        this.#forget(victim);
      }
    }
  }

  /** Takes a clean entry off the eviction list. Call this before its bytes change. */
  #uncache(entry: CachedRecord): void {
    if (entry.listNode === null) return;
    this.#clean.leave(entry.listNode);
    entry.listNode = null;
    this.#cleanBytes -= costBytes(entry);
  }

  #forget(entry: CachedRecord): void {
    const { bucket } = entry;
    const { table } = bucket;
    removeCached(entry);
    if (bucket.entries.size > 0) return;
    if (bucket === this.#bucketLast) this.#bucketLast = null;
    table.branches.delete(bucket.branch);
    if (table.branches.size > 0) return;
    this.#tables.delete(tableId(table.kind, table.shard, table.incarnation));
  }
}

function* changesOf(
  entries: readonly CachedRecord[],
  records: readonly (Buffer | null)[],
  uncached: readonly UncachedChange[],
): IterableIterator<KvChange> {
  for (const [at, entry] of entries.entries()) {
    yield { key: recordKey(entry.bucket.table, keyOf(entry)), value: records[at]! };
  }
  for (const { key, bytes } of uncached) yield { key, value: bytes };
}
