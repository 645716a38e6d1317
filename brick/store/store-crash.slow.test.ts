import assert from "node:assert/strict";
import { test } from "node:test";
import { sized } from "../../test/tiers/run-size.ts";
import { Prng } from "../platform/prng.ts";
import { exploreCrashes, type StateCounts } from "./testing/crash-states.ts";
import { recordCarried, recordOpenCommits, recordSlots } from "./testing/slot-recording.ts";
import {
  operationNames,
  recordSequence,
  recordStore,
  sequences,
  usedStore,
} from "./testing/store-recordings.ts";
import { openStore, StoreStory, StoreWork } from "./testing/store-story.ts";
import { DiskImage, TracePlatform } from "./testing/trace-disk.ts";

/**
 * A sample of `npm run dev -- crash-states`, which simulates a power cut at every point of a long
 * run, and in every short sequence of operations.
 */

function sum(counts: StateCounts): number {
  return [...counts.values()].reduce((total, count) => total + count, 0);
}

for (const seed of sized({ gate: [1], release: [1, 2, 1020] })) {
  test(`no power cut loses acknowledged data or invents data, seed ${seed}`, async () => {
    const prng = new Prng(seed);
    const recording = await recordStore(prng, 300);
    const counts: StateCounts = new Map();
    const options = { statesPerCut: 4, cutShare: 0.6, workShare: 0.2 };
    await exploreCrashes(recording, options, { prng, counts, name: `seed ${seed}` });
    const { recycledSegments, cleanerCopiedBytes, dedupHits } = recording.counters;
    assert.ok(sum(counts) > 1000, `only ${sum(counts)} states`);
    assert.ok(recording.story.seen.tornTails > 0, "no state has a torn tail");
    assert.ok(recycledSegments > 0, "no segment was used twice");
    assert.ok(cleanerCopiedBytes > 0, "nothing was carried to another segment");
    assert.ok(dedupHits > 0, "nothing was put twice");
  });
}

async function cutLifeOfSlots({ isFlushSlow }: { isFlushSlow: boolean }): Promise<void> {
  const prng = new Prng(5);
  const counts: StateCounts = new Map();
  const options = { statesPerCut: sized({ gate: 3, release: 16 }), cutShare: 1, workShare: 0.2 };
  const recording = await recordSlots(prng, isFlushSlow);
  await exploreCrashes(recording, options, { prng, counts, name: "slots" });
  for (const kind of ["slots rename", "slots write", "slots write of zeros", "segment rename"])
    assert.ok(counts.has(kind), `no power cut after ${kind}`);
}

test("no power cut in the life of slots loses a chunk or a slot", () =>
  cutLifeOfSlots({ isFlushSlow: false }));

test("no power cut loses a chunk whose slot shares the flush of its commit", () =>
  cutLifeOfSlots({ isFlushSlow: true }));

async function cutSlotWrites(name: string, record: typeof recordCarried): Promise<void> {
  const prng = new Prng(5);
  const counts: StateCounts = new Map();
  const options = { statesPerCut: sized({ gate: 3, release: 16 }), cutShare: 1, workShare: 0.2 };
  await exploreCrashes(await record(prng), options, { prng, counts, name });
  assert.ok(counts.has("slots write"));
}

test("no power cut loses a chunk whose slot joins an open commit", () =>
  cutSlotWrites("open", recordOpenCommits));

test("no power cut loses a chunk on its way from a map record to a slot", () =>
  cutSlotWrites("carried", recordCarried));

test("no power cut during any two operations loses acknowledged data or invents data", async () => {
  const prng = new Prng(7);
  const used = await usedStore(prng);
  const counts: StateCounts = new Map();
  const options = { statesPerCut: 4, cutShare: 0.6, workShare: 0 };
  let number = 0;
  for (const sequence of sequences(2)) {
    const name = `after use, ${sequence.join(", ")}`;
    number += 1;
    await exploreCrashes(await recordSequence(prng, used, sequence), options, {
      prng,
      counts,
      name,
    });
  }
  assert.equal(number, operationNames.length * (operationNames.length + 1));
  assert.ok(sum(counts) > 1000, `only ${sum(counts)} states`);
});

test("a flipped bit in any file of the store is detected or harmless", async () => {
  const prng = new Prng(99);
  const platform = new TracePlatform();
  const story = new StoreStory();
  await new StoreWork(await openStore(platform), prng, story).bursts(6);
  const image = new DiskImage();
  for (const event of platform.events) image.note(event);
  for (const [path, bytes] of image.files) {
    for (let at = 0; at < bytes.length; at += path.startsWith("log/") ? 61 : 9) {
      const flipped = image.copy();
      flipped.files.get(path)![at]! ^= 1 << prng.between(0, 7);
      const { store, counting } = await openStore(new TracePlatform(flipped));
      const what = `${path} at ${at}`;
      let missing = counting.gap || counting.applied < story.ackedRecord;
      for (const expected of story.live()) {
        const read = await store.chunks.read(expected.key);
        if (read.ok) assert.ok(read.bytes.equals(expected.bytes), what);
        else if (read.fault.code === "absent") missing = true;
      }
      if (missing) assert.ok(store.tornTail || store.damaged, `${what}: a silent loss`);
    }
  }
});
