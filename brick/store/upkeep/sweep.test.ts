import assert from "node:assert/strict";
import { test } from "node:test";
import type { Kv } from "../../host/host.ts";
import { ChunkIndex, keyName } from "../index/chunk-index.ts";
import type { ChunkEntry } from "../index/store-keys.ts";
import { checkpoint, entryOf, keyOf, segments } from "../index/testing/chunk-index.ts";
import { TraceHost } from "../testing/trace-disk.ts";
import { type SweepRules, sweepStep } from "./sweep.ts";

/** An index with chunks 0 to 19, all durable. */
async function written(): Promise<{ index: ChunkIndex; kv: Kv }> {
  const kv = await new TraceHost().disk.openKv("index");
  const index = new ChunkIndex(kv, segments, { count: 0, bytes: 0 });
  for (let number = 0; number < 20; number += 1) {
    index.set(keyName(keyOf(number)), entryOf(number), null);
  }
  checkpoint(index, kv);
  return { index, kv };
}

const rulesOf = (isProtected: (entry: ChunkEntry) => boolean): SweepRules => {
  return { isProtected, isPinned: (name) => name === keyName(keyOf(3)) };
};
const even = rulesOf(({ offsetBytes }) => offsetBytes % 8192 === 0);
const left = (index: ChunkIndex) =>
  Array.from({ length: 20 }, (_, number) => number).filter(
    (number) => index.find(keyOf(number)) !== null,
  );

test("a GC sweep drops, step by step, the chunks that are neither marked nor pinned", async () => {
  const { index, kv } = await written();
  let from: Buffer | null = null;
  let [steps, dropped] = [0, 0];
  do {
    const step = await sweepStep({ index, kv }, from, 6, () => even);
    from = step!.next;
    dropped += step!.droppedChunks;
    steps += 1;
  } while (from !== null);
  assert.deepEqual([steps, dropped], [4, 9]);
  assert.deepEqual(left(index), [0, 2, 3, 4, 6, 8, 10, 12, 14, 16, 18]);
});

test("a chunk that moved while the index was read is examined again", async () => {
  const { index, kv } = await written();
  const step = sweepStep({ index, kv }, null, 100, () => even);
  // The chunk moves to a protected location, which a checkpoint writes during the scan.
  index.set(keyName(keyOf(5)), entryOf(100), entryOf(5));
  checkpoint(index, kv);
  assert.equal((await step)!.droppedChunks, 0);
  const again = await sweepStep({ index, kv }, (await step)!.next, 100, () => even);
  assert.equal(again!.droppedChunks, 8);
  assert.deepEqual(index.find(keyOf(5)), entryOf(100));
});

test("a chunk that moved since the last checkpoint is judged by its new location", async () => {
  const { index, kv } = await written();
  const step = sweepStep({ index, kv }, null, 100, () => even);
  index.set(keyName(keyOf(5)), entryOf(100), entryOf(5));
  index.remove(keyName(keyOf(7)), entryOf(7));
  assert.equal((await step)!.droppedChunks, 7);
  assert.deepEqual(index.find(keyOf(5)), entryOf(100));
});

test("a GC sweep drops nothing if it is cancelled during its index scan", async () => {
  const { index, kv } = await written();
  assert.equal(await sweepStep({ index, kv }, null, 100, () => null), null);
  assert.equal(left(index).length, 20);
});
