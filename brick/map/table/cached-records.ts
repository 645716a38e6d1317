import type { ListNode } from "../../memory/linked-set.ts";
import { NumberMap } from "../../memory/number-map.ts";
import { decodeGrain, type Grain } from "./grain.ts";
import {
  compareKeys,
  type GrainKey,
  kindByte,
  MapTableError,
  parseKey,
  type TableKind,
  type TableName,
} from "./map-table-keys.ts";

/** Map records in memory, and how they are merged with those in the key-value store. */

export interface TableEntry extends GrainKey {
  value: Grain;
  /** The record as it is stored. */
  bytes: Buffer;
}

/** The approximate memory overhead of a cache entry, besides the record's bytes. */
export const entryBytes = 160;

export interface Table extends TableName {
  readonly branches: Map<number, Bucket>;
  dropped: boolean;
}

/**
 * The cached map records of one branch (one volume's history). `entries` has the first record of
 * each grain; further records kept for snapshots are linked by `next`, in generation order.
 */
export interface Bucket {
  readonly table: Table;
  readonly branch: number;
  readonly entries: NumberMap<CachedRecord>;
}

export interface CachedRecord {
  readonly bucket: Bucket;
  readonly grain: number;
  readonly generation: number;
  next: CachedRecord | undefined;
  /** The encoded record, known to be well formed. Null if there is no record under this key. */
  bytes: Buffer | null;
  /** The clock algorithm's reference bit: set on use, cleared by the eviction scan. */
  used: boolean;
  /** True if the record has changed since a checkpoint last picked it up. */
  dirty: boolean;
  /** A checkpoint is writing it to the key-value store. */
  collecting: boolean;
  /** The entry's node in the eviction list, while it is clean. */
  listNode: ListNode<CachedRecord> | null;
}

export function decode(bytes: Buffer): Grain {
  const grain = decodeGrain(bytes);
  if (grain === null) throw new MapTableError("a grain record in the map table is damaged");
  return grain;
}

export function findCached(
  { entries }: Bucket,
  { grain, generation }: GrainKey,
): CachedRecord | undefined {
  let entry = entries.get(grain);
  while (entry !== undefined && entry.generation < generation) entry = entry.next;
  return entry?.generation === generation ? entry : undefined;
}

/** Adds a record that the bucket does not have. */
export function addCached(
  bucket: Bucket,
  { grain, generation }: GrainKey,
  bytes: Buffer | null,
): CachedRecord {
  const { entries } = bucket;
  let before: CachedRecord | undefined;
  let next = entries.get(grain);
  while (next !== undefined && next.generation < generation) {
    before = next;
    next = next.next;
  }
  const state = { bytes, used: false, dirty: false, collecting: false, listNode: null };
  const entry: CachedRecord = { bucket, grain, generation, next, ...state };
  if (before === undefined) entries.set(grain, entry);
  else before.next = entry;
  return entry;
}

export function removeCached(entry: CachedRecord): void {
  const { grain, next } = entry;
  const { entries } = entry.bucket;
  let before = entries.get(grain);
  if (before !== entry) {
    while (before!.next !== entry) before = before!.next;
    before!.next = next;
  } else if (next === undefined) entries.delete(grain);
  else entries.set(grain, next);
}

export function costBytes(entry: CachedRecord): number {
  return entryBytes + (entry.bytes?.length ?? 0);
}

export function tableId(kind: TableKind, shard: number, incarnation: number): number {
  return (kindByte[kind] * 2 ** 16 + shard) * 2 ** 32 + incarnation;
}

export function bucketOf(table: Table, branch: number): Bucket {
  let bucket = table.branches.get(branch);
  if (bucket === undefined) {
    bucket = { table, branch, entries: new NumberMap() };
    table.branches.set(branch, bucket);
  }
  return bucket;
}

/** Every cached record of the bucket, in no order. */
export function* cachedIn({ entries }: Bucket): IterableIterator<CachedRecord> {
  for (const first of entries.values()) {
    for (let entry: CachedRecord | undefined = first; entry; entry = entry.next) yield entry;
  }
}

/** The first `limit` cached records with keys after `after`, up to and including `until`. */
export function firstCached(
  table: Table,
  after: GrainKey | null,
  until: GrainKey | null,
  limit: number,
): CachedRecord[] {
  let kept: CachedRecord[] = [];
  let bound = until;
  const see = (entry: CachedRecord) => {
    const key = keyOf(entry);
    if (after !== null && compareKeys(key, after) <= 0) return;
    if (bound !== null && compareKeys(key, bound) > 0) return;
    kept.push(entry);
    if (kept.length < 4 * limit) return;
    kept = kept.sort(compareEntries).slice(0, limit);
    bound = keyOf(kept.at(-1)!);
  };
  for (const [branch, bucket] of table.branches) {
    if (branch < (after?.branch ?? 0) || branch > (until?.branch ?? Infinity)) continue;
    const from = branch === after?.branch ? after.grain : 0;
    const to = branch === until?.branch ? until.grain : Infinity;
    const { entries } = bucket;
    // If the grain range is smaller than the cache, look up each grain instead of scanning all.
    if (to - from < entries.size) {
      for (let grain = from; grain <= to; grain += 1) {
        for (let entry = entries.get(grain); entry; entry = entry.next) see(entry);
      }
    } else for (const entry of cachedIn(bucket)) see(entry);
  }
  return kept.sort(compareEntries).slice(0, limit);
}

/** Merges stored and cached records up to `until` into `entries`. The cached record wins a tie. */
export function mergeInto(
  entries: TableEntry[],
  limit: number,
  stored: readonly [Buffer, Buffer][],
  changed: readonly CachedRecord[],
  until: GrainKey | null,
): void {
  let storedAt = 0;
  let changedAt = 0;
  while (entries.length < limit) {
    const pair = stored[storedAt];
    const entry = changed[changedAt];
    if (pair === undefined && entry === undefined) return;
    const storedKey = pair === undefined ? null : parseKey(pair[0]);
    const changedKey = entry === undefined ? null : keyOf(entry);
    const key = earlier(storedKey, changedKey)!;
    if (until !== null && compareKeys(key, until) > 0) return;
    const isChanged = changedKey !== null && compareKeys(changedKey, key) === 0;
    if (storedKey !== null && compareKeys(storedKey, key) === 0) storedAt += 1;
    if (isChanged) changedAt += 1;
    const bytes = isChanged ? entry!.bytes : pair![1];
    const { branch, grain, generation } = key;
    if (bytes !== null) entries.push({ branch, grain, generation, value: decode(bytes), bytes });
  }
}

/** The smaller of two keys. Null sorts after every key. */
export function earlier(a: GrainKey | null, b: GrainKey | null): GrainKey | null {
  if (a === null || b === null) return a ?? b;
  return compareKeys(a, b) <= 0 ? a : b;
}

function compareEntries(a: CachedRecord, b: CachedRecord): number {
  return a.bucket.branch - b.bucket.branch || a.grain - b.grain || a.generation - b.generation;
}

export function keyOf({ bucket, grain, generation }: CachedRecord): GrainKey {
  return { branch: bucket.branch, grain, generation };
}
