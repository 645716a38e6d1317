import assert from "node:assert/strict";
import { slotBytes } from "../../log/slot-table.ts";
import type { Disk } from "../../platform/platform.ts";
import type { Prng } from "../../platform/prng.ts";
import { type Recording, settle } from "./crash-states.ts";
import { chunkOf, openStore, StoreStory, StoreWork } from "./store-story.ts";
import { DiskImage, TracePlatform } from "./trace-disk.ts";

const segmentBytes = 3 * slotBytes;

type FileCall = "read" | "write" | "sync";

/** Lets `before` delay or count the calls to all files that are opened from now on. */
export function interceptFiles(
  disk: Disk,
  before: (call: FileCall, path: string) => unknown,
): void {
  const open = disk.open.bind(disk);
  disk.open = async (path, options) => {
    const file = await open(path, options);
    const pass = async (call: FileCall) => before(call, path);
    return {
      ...file,
      read: (...asked) => pass("read").then(() => file.read(...asked)),
      write: (...asked) => pass("write").then(() => file.write(...asked)),
      sync: () => pass("sync").then(() => file.sync()),
    };
  };
}

/** Records the life of slots: first use, reuse, evacuation, and a segment's changes of kind. */
export async function recordSlots(prng: Prng, isFlushSlow: boolean): Promise<Recording> {
  const platform = new TracePlatform();
  let nowMs = 0;
  // Time leaps, so each flush is slow and no commit waits for a timer.
  if (isFlushSlow) platform.clock.nowMs = () => (nowMs += 1000);
  let slowFiles = /slots-/;
  interceptFiles(platform.disk, async (_call, path) => {
    for (let turn = 0; turn < 4 && slowFiles.test(path); turn += 1) await settle();
  });
  const story = new StoreStory(segmentBytes);
  const opened = await openStore(platform, segmentBytes);
  const { store } = opened;
  if (isFlushSlow) store.pace.flushMs = 2;
  const work = new StoreWork(opened, prng, story);
  const put = async (count: number, lengthBytes = slotBytes) => {
    const chunks = Array.from({ length: count }, () => chunkOf(prng.uint32(), lengthBytes));
    for (const chunk of chunks) work.put(chunk);
    await work.flush();
    return chunks;
  };
  const checkpoint = () => {
    store.checkpoint();
    return store.checkpointed();
  };
  // Records arrive before their slots, and a checkpoint runs while a slot is being written.
  const first = await put(2);
  await Promise.all([put(1), settle().then(checkpoint)]);
  await checkpoint();
  // One chunk is dropped before a checkpoint and one during it. Only the first slot is free then.
  work.drop(first[1]!);
  const saving = checkpoint();
  work.drop(first[0]!);
  await saving;
  await put(2);
  // Slots arrive before their records, and a dropped chunk is stored again.
  slowFiles = /segment-/;
  work.put(first[0]!);
  await put(3);
  for (const [at, chunk] of story.live().entries()) if (at % 2 === 0) work.drop(chunk);
  await checkpoint();
  // Chunks move to other slots and then to the log, which gets their segments.
  while (!(await store.upkeep.cleanStep(slotBytes, 0.9, "awaited")).isIdle);
  work.drop(story.live()[0]!);
  await checkpoint();
  while (!(await store.upkeep.cleanStep(slotBytes, 0.9, "awaited")).isIdle);
  assert.ok(store.counters.cleanerCopiedBytes >= 3 * slotBytes);
  await work.recycle();
  for (const chunk of await put(7, slotBytes - 512)) work.drop(chunk);
  // The log's dead segments become slots.
  await checkpoint();
  await work.recycle();
  await put(4);
  assert.equal(store.pace.isFlushSlow, isFlushSlow);
  await work.close();
  return { before: new DiskImage(), trace: platform.events, story: new StoreStory(segmentBytes) };
}

/** Records commits that stay open, so that later slots join them, also in other files. */
export async function recordOpenCommits(prng: Prng): Promise<Recording> {
  const platform = new TracePlatform();
  let nowMs = 0;
  platform.clock.nowMs = () => nowMs;
  interceptFiles(platform.disk, async (_call, path) => {
    for (let turn = 0; turn < 4 && path.includes("slots-"); turn += 1) await settle();
  });
  const opened = await openStore(platform, segmentBytes);
  const { store } = opened;
  const work = new StoreWork(opened, prng, new StoreStory(segmentBytes));
  for (const counts of [[1], [1, 2, 1], [2, 1]]) {
    store.pace.flushMs = 7;
    store.pace.transfer.msPerMib = 100;
    const { flushes } = store.counters;
    for (const count of counts) {
      for (let put = 0; put < count; put += 1) work.put(chunkOf(prng.uint32(), slotBytes));
      for (let turn = 0; turn < 60; turn += 1) await settle();
    }
    // A checkpoint meets slots that are written, but not named yet.
    store.checkpoint();
    await store.checkpointed();
    assert.equal(store.counters.flushes, flushes);
    nowMs += 100;
    platform.fireTimers();
    await work.flush();
    assert.equal(store.counters.flushes, flushes + 1);
  }
  await work.close();
  return { before: new DiskImage(), trace: platform.events, story: new StoreStory(segmentBytes) };
}

/** Records chunks of 64 KiB that map records carry, and their moves from the log to slots. */
export async function recordCarried(prng: Prng): Promise<Recording> {
  const platform = new TracePlatform();
  let nowMs = 0;
  platform.clock.nowMs = () => (nowMs += 1000);
  interceptFiles(platform.disk, async (_call, path) => {
    for (let turn = 0; turn < 4 && path.includes("slots-"); turn += 1) await settle();
  });
  const opened = await openStore(platform, segmentBytes);
  const { store } = opened;
  store.pace.flushMs = 2;
  const work = new StoreWork(opened, prng, new StoreStory(segmentBytes));
  const carry = async () => {
    const chunk = chunkOf(prng.uint32(), slotBytes);
    work.append(chunk);
    await work.flush();
    return chunk;
  };
  const checkpoint = () => {
    store.checkpoint();
    return store.checkpointed();
  };
  const beginMoves = async () => {
    for (platform.fireTimers(); store.queuedBytes === 0; platform.fireTimers()) await settle();
  };
  const endMoves = async () => {
    while (store.queuedBytes > 0) await settle();
  };
  // One chunk is dropped before its move and one during it, while a checkpoint runs.
  const chunks = [await carry(), await carry(), await carry()];
  work.drop(chunks[0]!);
  await beginMoves();
  work.dropMoving(chunks[1]!);
  await checkpoint();
  await endMoves();
  // A host's commit and a checkpoint meet a move, and then the log's copies are recycled.
  chunks.push(await carry());
  await beginMoves();
  await Promise.all([carry(), settle().then(checkpoint), endMoves()]);
  await checkpoint();
  await work.recycle();
  assert.ok(store.counters.recycledSegments > 0);
  for (const { key } of chunks.slice(2))
    assert.equal(store.chunks.locate(key)!.offsetBytes % slotBytes, 0, "a chunk has a slot");
  await work.close();
  return { before: new DiskImage(), trace: platform.events, story: new StoreStory(segmentBytes) };
}
