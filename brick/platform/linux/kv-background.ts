import { memoryOf } from "../kv-batch.ts";
import type { EncodedBatch, KvRange } from "../platform.ts";

/** Messages between a brick's main thread and the background thread of its key-value store. */

export interface KvThreadData {
  readonly bindingPath: string;
  /** The native store, used by both threads. */
  readonly handle: bigint;
  /** A one-word mutex in shared memory (see `holdLock`). */
  readonly lock: Int32Array;
}

/** A `KvRange` after postMessage, which turns Buffers into plain Uint8Arrays. */
export interface SentRange extends Omit<KvRange, "start" | "end"> {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
}

/** A task: write a synced batch, or scan a range. */
export type KvTask = { readonly write: EncodedBatch } | { readonly range: SentRange };

/** The buffers to transfer with the task. */
export function memoryOfTask(task: KvTask): ArrayBuffer[] {
  return "write" in task ? memoryOf(task.write) : [];
}

/** Answers come in task order. `pairs` holds the results of a read, and is empty for a write. */
export type KvAnswer = { readonly pairs: EncodedBatch } | { readonly failure: string };

/** Takes the lock, blocking this thread until it is free. Returns the function that releases it. */
export function holdLock(lock: Int32Array): () => void {
  while (Atomics.compareExchange(lock, 0, 0, 1) !== 0) Atomics.wait(lock, 0, 1);
  return () => {
    Atomics.store(lock, 0, 0);
    Atomics.notify(lock, 0);
  };
}
