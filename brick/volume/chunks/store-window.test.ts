import assert from "node:assert/strict";
import { test } from "node:test";
import { makeCluster } from "../../../test/testing/volume/gateway-bench.ts";
import { grainBytes, MiB } from "../../sizes.ts";
import { StoreWindow } from "./store-window.ts";

const { state } = makeCluster(1);

function chunkOf(branch: number, lengthBytes = MiB, runKey: Buffer | null = null) {
  return { origin: { branch }, lengthBytes, runKey };
}
type Chunk = ReturnType<typeof chunkOf>;

function begin() {
  const window = new StoreWindow<Chunk>();
  const storing: Chunk[] = [];
  const clock = { nowMs: 0 };
  const enter = (count: number, make: () => Chunk) => {
    for (const chunk of Array.from({ length: count }, make)) {
      window.enter(state, clock.nowMs, chunk, false);
      if (!window.isWaiting(chunk)) storing.push(chunk);
    }
  };
  /** Stores the oldest chunks, one in each interval. */
  const store = (count: number, everyMs: number) => {
    for (let left = count; left > 0; left -= 1) {
      clock.nowMs += everyMs;
      window.leave(storing.shift()!);
      storing.push(...window.admit(state, clock.nowMs));
    }
  };
  const countOf = (branch: number) => storing.filter((it) => it.origin.branch === branch).length;
  return { enter, store, countOf };
}

test("the window holds what is stored in 300 ms, from 8 to 64 MiB", () => {
  const { enter, store, countOf } = begin();
  enter(3000, () => chunkOf(1));
  const sizes = [10, 1, 100].map((everyMs) => {
    store(900, everyMs);
    return countOf(1);
  });
  assert.deepEqual(sizes, [30, 64, 8]);
});

test("volumes get equal shares of a full window, however much each has queued", () => {
  const { enter, store, countOf } = begin();
  enter(500, () => chunkOf(1));
  enter(20, () => chunkOf(2));
  assert.deepEqual([countOf(1), countOf(2)], [8, 4]);
  store(12, 100);
  assert.deepEqual([countOf(1), countOf(2)], [4, 4]);
});

test("a volume whose chunks are stuck leaves another volume its share of the window", () => {
  const { enter, countOf } = begin();
  enter(500, () => chunkOf(1));
  enter(500, () => chunkOf(2, grainBytes));
  assert.equal(countOf(2), (4 * MiB) / grainBytes);
});

test("the chunks of a run enter the window together", () => {
  const { enter, store, countOf } = begin();
  enter(1, () => chunkOf(1, 8 * MiB - grainBytes));
  for (const runKey of [1, 2, 3, 4, 5, 6, 7, 8, 9, 10].map((byte) => Buffer.from([byte]))) {
    enter(16, () => chunkOf(1, grainBytes, runKey));
  }
  assert.equal(countOf(1), 1 + 16);
  store(2, 1000);
  assert.equal(countOf(1), 15 + 8 * 16);
});
