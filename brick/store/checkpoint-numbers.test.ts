import assert from "node:assert/strict";
import { test } from "node:test";
import { checkpointNumberChanges, checkpointNumbersKept } from "./index/store-keys.ts";
import { readCheckpoint, StoreOpenError } from "./store-open.ts";
import { TracePlatform } from "./testing/trace-disk.ts";

/** An index after this many checkpoints, of which those in [lostFrom, lostTo) are lost. */
async function indexAfter(checkpoints: number, lostFrom = 0, lostTo = 0) {
  const kv = await new TracePlatform().disk.openKv("index");
  const numbers = Array.from({ length: checkpoints }, (_, at) => at + 1);
  const kept = numbers.filter((number) => number < lostFrom || number >= lostTo);
  kv.write(kept.flatMap(checkpointNumberChanges), { sync: true });
  return kv;
}

test("the last checkpoint's number is read correctly after any number of checkpoints", async () => {
  for (const count of [0, 1, 2, checkpointNumbersKept, checkpointNumbersKept + 1, 3000]) {
    assert.equal(readCheckpoint(await indexAfter(count)).checkpointNumber, count);
  }
});

test("an index that lacks one of its recent checkpoints is refused", async () => {
  const kept = checkpointNumbersKept;
  const losses = [
    [2, 1, 2],
    [10, 1, 9],
    [kept + 1, 2, 3],
    // A lost checkpoint also fails to delete an old number, so counting the numbers misses this.
    [3000, 2500, 2600],
    [3000, 1, 2999],
  ] as const;
  for (const [count, from, to] of losses) {
    const kv = await indexAfter(count, from, to);
    assert.throws(() => readCheckpoint(kv), StoreOpenError, `${count} without ${from} to ${to}`);
  }
});
