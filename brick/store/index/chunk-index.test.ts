import assert from "node:assert/strict";
import { test } from "node:test";
import type { Kv } from "../../platform/platform.ts";
import { TracePlatform } from "../testing/trace-disk.ts";
import { ChunkIndex, keyName } from "./chunk-index.ts";
import type { ChunkEntry } from "./store-keys.ts";
import { checkpoint, entryOf, keyOf, segments } from "./testing/chunk-index.ts";

/** Counts look-ups in the key-value store. */
async function countedKv(): Promise<{ kv: Kv; gets: () => number }> {
  const kv = await new TracePlatform().disk.openKv("index");
  let gets = 0;
  const get = (key: Buffer) => {
    gets += 1;
    return kv.get(key);
  };
  return { kv: { ...kv, get }, gets: () => gets };
}

/** An index of chunks 0 to 99 with an empty cache, over a store that must not block. */
async function coldIndex() {
  const { kv, gets } = await countedKv();
  const first = new ChunkIndex(kv, segments, { count: 0, bytes: 0 });
  for (let number = 0; number < 100; number += 1) {
    first.set(keyName(keyOf(number)), entryOf(number), null);
  }
  checkpoint(first, kv);
  const batches: number[] = [];
  const getManyLater = (keys: readonly Buffer[]) => {
    batches.push(keys.length);
    return kv.getManyLater(keys);
  };
  const cold = { ...kv, mayBlock: () => false, getManyLater };
  const index = new ChunkIndex(cold, segments, { count: 100, bytes: 409_600 });
  return { index, kv, gets, batches };
}

test("the loads of one turn share a few batches, and nothing is read afterwards", async () => {
  const { index, gets, batches } = await coldIndex();
  const numbers = Array.from({ length: 60 }, (_, at) => 70 + at);
  assert.equal(index.findNow(keyOf(70)), undefined);
  await Promise.all(numbers.map((number) => index.load([keyOf(number)])));
  assert.deepEqual(batches, [10, 10, 10, 10, 10, 10]);
  for (const number of numbers) {
    assert.deepEqual(index.find(keyOf(number)), number < 100 ? entryOf(number) : null);
  }
  assert.equal(index.load(numbers.map(keyOf)), null);
  assert.equal(gets(), 0);
});

test("a load does not cache an old entry if a checkpoint ends meanwhile", () =>
  loadAcrossCheckpoint("ends"));

test("a load does not cache an old entry if a checkpoint is under way meanwhile", () =>
  loadAcrossCheckpoint("is under way"));

async function loadAcrossCheckpoint(when: "ends" | "is under way"): Promise<void> {
  const { index, kv, batches } = await coldIndex();
  const keys = [keyOf(1), keyOf(2), keyOf(1000)];
  const loading = index.load(keys);
  while (batches.length === 0) await null;
  index.set(keyName(keyOf(1)), entryOf(7), entryOf(1));
  index.remove(keyName(keyOf(2)), entryOf(2));
  index.set(keyName(keyOf(1000)), entryOf(8), null);
  kv.write([...index.collect()], { sync: true });
  if (when !== "ends") await loading;
  index.collected();
  await loading;
  assert.deepEqual(
    keys.map((key) => index.find(key)),
    [entryOf(7), null, entryOf(8)],
  );
}

test("a bulk look-up sees the stored entries and the changes since", async () => {
  const { index, gets } = await coldIndex();
  index.set(keyName(keyOf(100)), entryOf(100), null);
  index.remove(keyName(keyOf(99)), entryOf(99));
  const found: (ChunkEntry | null)[] = [];
  await index.findMany([98, 99, 100, 101].map(keyOf), (at, entry) => {
    found[at] = entry;
  });
  assert.deepEqual(found, [entryOf(98), null, entryOf(100), null]);
  assert.equal(gets(), 0);
});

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
