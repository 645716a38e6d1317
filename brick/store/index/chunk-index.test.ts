import assert from "node:assert/strict";
import { test } from "node:test";
import type { Kv } from "../../host/host.ts";
import { TraceHost } from "../testing/trace-disk.ts";
import { ChunkIndex, keyName } from "./chunk-index.ts";
import { type ChunkEntry, decodeChunkEntry, indexEnd, indexStart } from "./store-keys.ts";
import { checkpoint, entryOf, keyOf, segments } from "./testing/chunk-index.ts";

/** Counts look-ups in the key-value store. */
async function countedKv(): Promise<{ kv: Kv; gets: () => number }> {
  const kv = await new TraceHost().disk.openKv("index");
  let gets = 0;
  const get = (key: Buffer) => {
    gets += 1;
    return kv.get(key);
  };
  return { kv: { ...kv, get }, gets: () => gets };
}

const waysToLearn = {
  "on the spot": (index: ChunkIndex, limit: number) => index.learn(limit),
  "while others go on": (index: ChunkIndex, limit: number) => index.learnLater(limit),
};

for (const [how, learn] of Object.entries(waysToLearn)) {
  test(`a Bloom filter filled ${how} avoids reads for absent keys`, () => learnKeys(learn));
}

async function learnKeys(
  learn: (index: ChunkIndex, limit: number) => boolean | Promise<boolean>,
): Promise<void> {
  const { kv, gets } = await countedKv();
  const first = new ChunkIndex(kv, segments, { count: 0, bytes: 0 });
  for (let number = 0; number < 100; number += 1) {
    first.set(keyName(keyOf(number)), entryOf(number), null);
  }
  checkpoint(first, kv);

  const index = new ChunkIndex(kv, segments, { count: 100, bytes: 409_600 });
  const before = gets();
  assert.equal(index.find(keyOf(1000)), null);
  assert.equal(gets() - before, 1, "it has learnt nothing yet");
  // Keys change during the scan, and checkpoints store some in the range already scanned.
  let steps = 0;
  for (let goesOn = true; goesOn; ) {
    const number = 100 + steps;
    const learning = learn(index, 7);
    index.set(keyName(keyOf(number)), entryOf(number), null);
    index.remove(keyName(keyOf(number - 50)), entryOf(number - 50));
    if (number % 3 === 0) checkpoint(index, kv);
    steps += 1;
    goesOn = await learning;
  }
  assert.ok(steps >= 10 && !index.needsLearning);
  const learnt = gets();
  let absent = 0;
  for (let number = 0; number < 100 + steps; number += 1) {
    const removed = number >= 50 && number < 50 + steps;
    const found = index.find(keyOf(number));
    if (removed) assert.equal(found, null);
    else assert.deepEqual(found, entryOf(number));
  }
  const keys = Array.from({ length: 200 + steps }, (_, number) => keyOf(number));
  const found: (ChunkEntry | null)[] = [];
  await index.findMany(keys, (at, entry) => {
    found[at] = entry;
  });
  assert.deepEqual(
    found,
    keys.map((key) => index.find(key)),
  );
  for (const [kvKey, value] of kv.range(indexStart, indexEnd, 1000)) {
    const key = kvKey.subarray(1);
    assert.deepEqual(index.findStored(keyName(key), decodeChunkEntry(value)!), index.find(key));
  }
  for (let number = 1000; number < 2000; number += 1) {
    if (index.find(keyOf(number)) === null) absent += 1;
  }
  assert.equal(absent, 1000);
  assert.ok(gets() - learnt < 100 + steps + 50, `${gets() - learnt} look-ups`);
}

test("a checkpoint writes the chunk locations as of its start, despite later changes", async () => {
  const { kv } = await countedKv();
  const index = new ChunkIndex(kv, segments, { count: 0, bytes: 0 });
  const [moved, gone] = [keyOf(1), keyOf(2)];
  for (const key of [moved, gone]) index.set(keyName(key), entryOf(1), null);
  const first = index.collect();
  index.set(keyName(moved), entryOf(2), entryOf(1));
  index.remove(keyName(gone), entryOf(1));
  kv.write([...first], { sync: true });
  index.collected();
  const stored = new ChunkIndex(kv, segments, { count: 2, bytes: 8192 });
  for (const key of [moved, gone]) assert.deepEqual(stored.find(key), entryOf(1));
  checkpoint(index, kv);
  assert.deepEqual([index.find(moved), index.find(gone)], [entryOf(2), null]);
});

test("a stale cached chunk location is not returned after a checkpoint", async () => {
  const { kv } = await countedKv();
  const first = new ChunkIndex(kv, segments, { count: 0, bytes: 0 });
  first.set(keyName(keyOf(1)), entryOf(1), null);
  checkpoint(first, kv);
  const index = new ChunkIndex(kv, segments, { count: 1, bytes: 4096 });
  assert.deepEqual(index.find(keyOf(1)), entryOf(1));
  index.set(keyName(keyOf(1)), entryOf(2), entryOf(1));
  checkpoint(index, kv);
  assert.deepEqual(index.find(keyOf(1)), entryOf(2));
});

test("chunk locations written by a checkpoint are cached and need no disk look-up", async () => {
  const { kv, gets } = await countedKv();
  const index = new ChunkIndex(kv, segments, { count: 0, bytes: 0 });
  const names = [1, 2, 3, 4].map((number) => keyName(keyOf(number)));
  for (const name of names) index.set(name, entryOf(1), null);
  const first = index.collect();
  // The first checkpoint still writes the locations from before these changes.
  index.set(names[1]!, entryOf(2), entryOf(1));
  index.remove(names[2]!, entryOf(1));
  index.markDamaged(keyOf(4), entryOf(1));
  kv.write([...first], { sync: true });
  index.collected();
  const locations = () => [1, 2, 3, 4].map((number) => index.find(keyOf(number)));
  const now = [entryOf(1), entryOf(2), null, { ...entryOf(1), damaged: true }];
  assert.deepEqual(locations(), now);
  assert.equal(gets(), 0);
  checkpoint(index, kv);
  assert.deepEqual(locations(), now);
  assert.equal(gets(), 2, "what is gone or damaged is not kept");
});
