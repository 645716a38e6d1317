import assert from "node:assert/strict";
import { test } from "node:test";
import { noOwner } from "../../chunk/owner.ts";
import { MiB } from "../../sizes.ts";
import { ChunkIndex, keyName } from "../index/chunk-index.ts";
import { checkpoint, entryOf, keyOf, segments } from "../index/testing/chunk-index.ts";
import { StoreCounters } from "../store-counters.ts";
import { TracePlatform } from "../testing/trace-disk.ts";
import { Marks, type PassPace } from "./marks.ts";
import { Protection } from "./protection.ts";

const epoch = 5;
const numbers = Array.from({ length: 20 }, (_, number) => number);
const steadily: PassPace = { stepChunks: 100, rest: async () => {}, mayGoOn: () => true };
/** A chunk that was written again, in the epoch of the marks. */
const moved = { ...entryOf(100), gcEpoch: epoch };

/** Chunks 0 to 19, all old and durable. The even ones are marked, and chunk 3 is pinned. */
async function checked() {
  const { disk } = new TracePlatform();
  const kv = await disk.openKv("index");
  const index = new ChunkIndex(kv, segments, { count: 0, bytes: 0 });
  for (const number of numbers) index.set(keyName(keyOf(number)), entryOf(number), null);
  checkpoint(index, kv);
  const noteChange = () => {};
  const protection = new Protection({ index, mayChange: () => true, noteChange });
  const counters = new StoreCounters();
  const file = { disk, memoryBytes: MiB, mayGrow: () => true };
  const marks = new Marks({ ...file, kv, index, protection, counters, noteChange });
  const even = numbers.filter((number) => number % 2 === 0);
  await marks.take(
    epoch,
    even.map((number) => ({ key: keyOf(number), owner: noOwner })),
  );
  assert.ok(await marks.check(epoch, steadily));
  const isPinned = (name: string) => name === keyName(keyOf(3));
  return {
    ...{ index, kv, counters },
    sweep: (pace = steadily) => marks.sweep({ epoch, before: epoch - 1 }, pace, isPinned),
    left: () => numbers.filter((number) => index.find(keyOf(number)) !== null),
    /** Runs the action once, after the next scan has read the index. */
    duringScan(action: () => void): void {
      const scan = kv.scan.bind(kv);
      kv.scan = async (range) => {
        kv.scan = scan;
        const pairs = await scan(range);
        action();
        return pairs;
      };
    },
  };
}

test("a GC sweep drops, step by step, the chunks that are neither marked nor pinned", async () => {
  const { sweep, left, counters } = await checked();
  let steps = 0;
  const rest = async () => {
    steps += 1;
  };
  assert.ok(await sweep({ ...steadily, stepChunks: 6, rest }));
  assert.deepEqual([steps, counters.sweptChunks, counters.markLookUps], [4, 9, 0]);
  assert.deepEqual(left(), [0, 2, 3, 4, 6, 8, 10, 12, 14, 16, 18]);
});

test("a chunk that moved while the index was read is examined again", async () => {
  const { index, kv, sweep, duringScan, counters } = await checked();
  duringScan(() => {
    index.set(keyName(keyOf(5)), moved, entryOf(5));
    checkpoint(index, kv);
  });
  assert.ok(await sweep());
  assert.equal(counters.sweptChunks, 8);
  assert.deepEqual(index.find(keyOf(5)), moved);
});

test("a chunk that moved since the last checkpoint is judged by its new entry", async () => {
  const { index, sweep, duringScan, counters } = await checked();
  duringScan(() => {
    index.set(keyName(keyOf(5)), moved, entryOf(5));
    index.remove(keyName(keyOf(7)), entryOf(7));
  });
  assert.ok(await sweep());
  assert.equal(counters.sweptChunks, 7);
  assert.deepEqual(index.find(keyOf(5)), moved);
});

test("a GC sweep drops nothing if it is cancelled during its index scan", async () => {
  const { sweep, duringScan, left } = await checked();
  let mayGoOn = true;
  duringScan(() => {
    mayGoOn = false;
  });
  assert.equal(await sweep({ ...steadily, mayGoOn: () => mayGoOn }), false);
  assert.equal(left().length, 20);
});
