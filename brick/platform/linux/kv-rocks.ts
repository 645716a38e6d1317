import { assert } from "../../assert.ts";
import { KiB, MiB } from "../../sizes.ts";
import { BatchEncoder } from "../kv-batch.ts";
import type { EncodedBatch, KvChange, KvRange } from "../platform.ts";

/** The part of RocksDB's native binding that writes batches, on any thread. */
export interface RocksBatches {
  batch_init(): RocksBatch;
  batch_put(batch: RocksBatch, key: Buffer, value: Buffer, options: Record<string, unknown>): void;
  batch_del(batch: RocksBatch, key: Buffer, options: Record<string, unknown>): void;
  batch_clear(batch: RocksBatch): void;
  batch_write(store: RocksStore, batch: RocksBatch, options: { sync: boolean }): void;
}

/** The part of RocksDB's native binding that reads. */
export interface RocksReads {
  db_get_many_sync(
    store: RocksStore,
    keys: readonly Buffer[],
    options: Record<string, unknown>,
  ): (Buffer | undefined | null)[];
  iterator_init(store: RocksStore, options: Record<string, unknown>): RocksIterator;
  iterator_nextv_sync(
    iterator: RocksIterator,
    count: number,
  ): { rows: Buffer[]; finished: boolean };
  iterator_close(iterator: RocksIterator): void;
}

export type RocksStore = { readonly kind: "store" };
export type RocksBatch = { readonly kind: "batch" };
export type RocksIterator = { readonly kind: "iterator" };

const noOptions = {};
const readOptions = { valueEncoding: "buffer" };

/** Writes the changes synchronously. `batch` is a reusable native batch, left empty afterwards. */
export function writeBatch(
  rocks: RocksBatches,
  store: RocksStore,
  batch: RocksBatch,
  changes: Iterable<KvChange>,
  sync: boolean,
): void {
  try {
    addAll(rocks, batch, changes);
    rocks.batch_write(store, batch, { sync });
  } finally {
    rocks.batch_clear(batch);
  }
}

/** A separate function, because V8 would otherwise recompile the loop for each batch. */
function addAll(rocks: RocksBatches, batch: RocksBatch, changes: Iterable<KvChange>): void {
  for (const { key, value } of changes) {
    if (value === null) rocks.batch_del(batch, key, noOptions);
    else rocks.batch_put(batch, key, value, noOptions);
  }
}

export function getMany(
  rocks: RocksReads,
  store: RocksStore,
  keys: readonly Buffer[],
): (Buffer | undefined)[] {
  if (keys.length === 0) return [];
  const values = rocks.db_get_many_sync(store, keys, readOptions);
  // The binding returns null only if a read limit is exceeded, and we set none.
  for (const value of values) assert(value !== null);
  return values as (Buffer | undefined)[];
}

/** Limits of one iterator call; longer ranges take several. */
const rangeStepPairs = 1000;
const rangeStepBytes = 1 * MiB;
/** Read results are encoded in buffers of this size: about 1000 chunk index entries each. */
const readPieceBytes = 64 * KiB;

/**
 * Calls `take` for at most `limit` pairs with start <= key < end, in order. An ASCII range comes as
 * strings.
 */
export function eachInRange<Bytes extends Buffer | string = Buffer>(
  rocks: RocksReads,
  store: RocksStore,
  { start, end, limit, isAscii }: KvRange,
  take: (key: Bytes, value: Bytes) => void,
): void {
  if (limit <= 0 || Buffer.compare(start, end) >= 0) return;
  const iterator = rocks.iterator_init(store, {
    keys: true,
    values: true,
    keyEncoding: isAscii ? "utf8" : "buffer",
    valueEncoding: isAscii ? "utf8" : "buffer",
    gte: start,
    lt: end,
    limit: Math.min(limit, 2 ** 31 - 1),
    highWaterMarkBytes: rangeStepBytes,
  });
  try {
    for (let left = limit; left > 0;) {
      const { rows, finished } = rocks.iterator_nextv_sync(
        iterator,
        Math.min(left, rangeStepPairs),
      );
      for (let at = 0; at + 1 < rows.length; at += 2)
        take(rows[at] as Bytes, rows[at + 1] as Bytes);
      left -= rows.length / 2;
      if (finished) break;
    }
  } finally {
    rocks.iterator_close(iterator);
  }
}

/** Like `eachInRange`, packed so that the result can move to another thread. */
export function packRange(rocks: RocksReads, store: RocksStore, range: KvRange): EncodedBatch {
  const encoder = new BatchEncoder(readPieceBytes);
  eachInRange<Buffer | string>(rocks, store, range, (key, value) => encoder.add({ key, value }));
  return encoder.end();
}
