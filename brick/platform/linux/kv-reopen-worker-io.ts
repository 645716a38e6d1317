import { createRequire } from "node:module";
import { workerData } from "node:worker_threads";
import { shortageInText } from "../shortages.ts";
import { type KvReopening, reopenDone, reopenFailed, reopenFoundNoSpace } from "./kv-reopening.ts";

/** The thread that closes and reopens the key-value store while the main thread waits. */

type Done = (error: Error | null) => void;

interface Binding {
  db_init(handle: bigint): unknown;
  db_open(store: unknown, options: Record<string, unknown>, done: Done): void;
  db_close(store: unknown, done: Done): void;
}

const { bindingPath, handle, options, state } = workerData as KvReopening;
const rocks = createRequire(import.meta.url)(bindingPath) as Binding;
const store = rocks.db_init(handle);
// An error on closing only repeats the earlier write failure, so it is ignored.
rocks.db_close(store, () => {
  rocks.db_open(store, options, (error) => {
    const failure = shortageInText(error?.message ?? "") ? reopenFoundNoSpace : reopenFailed;
    Atomics.store(state, 0, error === null ? reopenDone : failure);
    Atomics.notify(state, 0);
  });
});
