import { createRequire } from "node:module";
import { parentPort, workerData } from "node:worker_threads";
import { decodeBatch, memoryOf } from "../kv-batch.ts";
import type { EncodedBatch } from "../platform.ts";
import {
  holdLock,
  type KvAnswer,
  type KvTask,
  type KvThreadData,
  memoryOfTask,
} from "./kv-background.ts";
import {
  packRange,
  type RocksBatches,
  type RocksReads,
  type RocksStore,
  writeBatch,
} from "./kv-rocks.ts";

/** The thread that writes large batches and makes long reads, one task after another. */

interface Binding extends RocksBatches, RocksReads {
  db_init(handle: bigint): RocksStore;
}

const { bindingPath, handle, lock } = workerData as KvThreadData;
const rocks = createRequire(import.meta.url)(bindingPath) as Binding;
const store = rocks.db_init(handle);
const batch = rocks.batch_init();

function pairsOf(task: KvTask): EncodedBatch {
  if ("write" in task) {
    writeBatch(rocks, store, batch, decodeBatch(task.write), true);
    return [];
  }
  // Another thread must not reopen the store during a read.
  const release = holdLock(lock);
  try {
    const { start, end, ...rest } = task.range;
    return packRange(rocks, store, { start: Buffer.from(start), end: Buffer.from(end), ...rest });
  } finally {
    release();
  }
}

function answer(task: KvTask): KvAnswer {
  try {
    return { pairs: pairsOf(task) };
  } catch (error) {
    return { failure: error instanceof Error ? error.message : String(error) };
  }
}

parentPort!.on("message", (task: KvTask) => {
  const answered = answer(task);
  parentPort!.postMessage(answered, "pairs" in answered ? memoryOf(answered.pairs) : []);
  // Free the buffers explicitly: this thread's heap barely grows, so its GC rarely runs.
  for (const buffer of memoryOfTask(task)) buffer.transfer(0);
});
