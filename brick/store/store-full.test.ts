import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkKey } from "../chunk/key.ts";
import { KiB, MiB } from "../sizes.ts";
import { Store } from "./store.ts";
import type { PutResult, StoreParticipant } from "./store-options.ts";
import { DiskImage, TracePlatform } from "./testing/trace-disk.ts";

/** Tests a store whose file system other programs fill, at any time and for any duration. */

const identity = { clusterId: "00112233445566778899aabbccddeeff", brick: 7, uuid: "ab".repeat(16) };
const origin = { branch: 3, grain: 11, firstSector: 0, sequence: 5 };
const segmentBytes = 64 * KiB;
const diskFloorBytes = 1 * MiB;

function chunkOf(seed: number): Buffer {
  const bytes = Buffer.alloc(8192, seed & 0xff);
  bytes.writeUInt32BE(seed, 0);
  return bytes;
}

function openStore(platform: TracePlatform, participants: StoreParticipant[] = []) {
  const sizes = { capacityBytes: 16 * segmentBytes, segmentBytes, diskFloorBytes };
  return Store.open(platform, { ...sizes, participants, identity });
}

function put(store: Store, seed: number): Promise<PutResult> {
  const bytes = chunkOf(seed);
  return new Promise((resolve) => store.chunks.put(chunkKey(bytes), bytes, origin, resolve));
}

function append(store: Store): Promise<boolean> {
  return new Promise((resolve) =>
    store.mapRecords.append([Buffer.alloc(8192)], null, resolve, { claim: "reserve" }),
  );
}

async function turns(count = 20): Promise<"waits"> {
  for (let turn = 0; turn < count; turn += 1) await new Promise((resolve) => setImmediate(resolve));
  return "waits";
}

/** Runs all due timers and lets their work end. */
async function later(platform: TracePlatform): Promise<void> {
  platform.fireTimers();
  await turns();
}

/** The machine after a power cut that kept only synced data. */
function afterPowerCut(platform: TracePlatform): TracePlatform {
  const image = new DiskImage();
  for (const event of platform.events) image.note(event);
  return new TracePlatform(image);
}

test("when other programs fill the file system, log records that cannot be refused still fit", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  await turns();
  let told = 0;
  store.watchSpace(() => (told += 1));
  platform.freeBytes = diskFloorBytes - 1;
  await later(platform);
  assert.equal(store.isFileSystemFull, true);
  // Ordinary records may use the prepared space, except for the reserve.
  for (let seed = 0; (await put(store, seed)).ok; seed += 1) assert.ok(seed < 100);
  await later(platform);
  assert.deepEqual([store.space().full, told], [true, 1]);
  for (let record = 0; record < 2; record += 1) assert.equal(await append(store), true);
  assert.equal(platform.crashed, null);
  // Just above `diskFloorBytes` the disk still counts as full, so that its state does not flap.
  platform.freeBytes = diskFloorBytes + 4 * KiB;
  await later(platform);
  await later(platform);
  assert.equal(store.isFileSystemFull, true);
  platform.freeBytes = 2 * diskFloorBytes;
  await later(platform);
  await later(platform);
  assert.deepEqual([store.isFileSystemFull, store.space().full, told], [false, false, 2]);
  assert.deepEqual(await put(store, 1000), { ok: true, deduplicated: false });
});

test("a log record that cannot be refused waits for space, unacknowledged", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  await turns();
  platform.freeBytes = 0;
  let waiting: Promise<boolean>;
  for (let record = 0; ; record += 1) {
    assert.ok(record < 200);
    waiting = append(store);
    if ((await Promise.race([waiting, turns()])) === "waits") break;
  }
  assert.deepEqual(await put(store, 1), { ok: false, fault: { code: "no_space" } });
  assert.equal(platform.crashed, null);
  platform.freeBytes = Number.MAX_SAFE_INTEGER;
  await later(platform);
  assert.equal(await waiting, true);
  assert.deepEqual(await put(store, 1), { ok: true, deduplicated: false });
});

test("a checkpoint without space is postponed, and its changes are kept", async () => {
  const platform = new TracePlatform();
  const kept: string[] = [];
  const participant: StoreParticipant = {
    replay: () => {},
    collect: () => [{ key: Buffer.from("participant"), value: Buffer.from("its state") }],
    collected: () => void kept.push("kept"),
    dirtyBytes: 0,
  };
  const store = await openStore(platform, [participant]);
  assert.equal((await put(store, 1)).ok, true);
  platform.fail = (kind) => (kind === "kv" ? "ENOSPC" : null);
  store.checkpoint();
  store.checkpoint();
  await store.checkpointed();
  assert.deepEqual([platform.crashed, kept, store.counters.checkpoints], [null, [], 0]);
  assert.deepEqual([store.postponesCheckpoints, store.space().full], [true, true]);
  assert.equal(store.chunks.has(chunkKey(chunkOf(1))), true);
  // A power cut now would lose nothing, because the log still has every change.
  const meanwhile = await openStore(afterPowerCut(platform));
  assert.equal(meanwhile.chunks.has(chunkKey(chunkOf(1))), true);
  // Enough space for a batch, but not for reopening the index.
  platform.fail = null;
  platform.freeBytes = diskFloorBytes - 1;
  await later(platform);
  assert.equal(store.postponesCheckpoints, true);
  platform.freeBytes = 2 * diskFloorBytes;
  await later(platform);
  assert.deepEqual([kept, store.counters.checkpoints], [["kept"], 1]);
  assert.equal(store.postponesCheckpoints, false);
  const reopened = await openStore(afterPowerCut(platform));
  assert.equal(reopened.chunks.has(chunkKey(chunkOf(1))), true);
});

test("a segment is not recycled while the index has no space", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  for (let seed = 0; seed < 12; seed += 1) assert.equal((await put(store, seed)).ok, true);
  for (let seed = 0; seed < 12; seed += 1) store.chunks.drop(chunkKey(chunkOf(seed)));
  store.checkpoint();
  await store.checkpointed();
  platform.fail = (kind) => (kind === "kv" ? "ENOSPC" : null);
  assert.equal(await store.upkeep.recycle(), 0);
  assert.equal(store.superblock.recycled, 0);
  platform.fail = null;
  await later(platform);
  assert.ok((await store.upkeep.recycle()) > 0);
  assert.ok(store.superblock.recycled > 0);
  assert.equal(platform.crashed, null);
});

test("an index that cannot be reopened stops the brick", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  platform.fail = (kind) => (kind === "kv" || kind === "openKv" ? "ENOSPC" : null);
  store.checkpoint();
  await store.checkpointed();
  assert.equal(platform.crashed, null);
  const listeners = process.listeners("unhandledRejection");
  process.removeAllListeners("unhandledRejection");
  const ended = new Promise((resolve) => process.once("unhandledRejection", resolve));
  await later(platform);
  await ended;
  for (const listener of listeners) process.on("unhandledRejection", listener);
  assert.notEqual(platform.crashed, null);
});

test("a start on a full file system logs that once and waits for space", async () => {
  const platform = new TracePlatform();
  const before = await openStore(platform);
  assert.equal((await put(before, 1)).ok, true);
  await before.close();
  platform.freeBytes = 1 * MiB;
  const opening = openStore(platform);
  await turns();
  await later(platform);
  const said = platform.lines.filter((line) => line.startsWith("store: "));
  const facts = "1MiB are free, 3MiB are needed; it is asked again every 2 s";
  assert.deepEqual(said, [`store: cannot start, the file system is full: ${facts}`]);
  // There is free space, but a quota still refuses writes.
  platform.freeBytes = 64 * MiB;
  platform.fail = (kind) => (kind === "openKv" ? "ENOSPC" : null);
  await later(platform);
  platform.fail = null;
  await later(platform);
  const store = await opening;
  assert.equal(store.superblock.boot, before.superblock.boot + 1);
  assert.equal(store.chunks.has(chunkKey(chunkOf(1))), true);
  assert.equal(platform.crashed, null);
});

test("a failover record overtakes other shards' records that wait for space, not its own", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  await turns();
  platform.freeBytes = 0;
  const logged: string[] = [];
  const log = (name: string, claim: "reserve" | "control", stream: number) =>
    store.mapRecords.append([Buffer.alloc(1024)], null, (ok) => void logged.push(`${name} ${ok}`), {
      claim,
      stream,
    });
  while (!store.mapRecords.isWaitingForSpace) {
    log("filling", "reserve", 1);
    await turns();
  }
  logged.length = 0;
  log("entry of 2", "reserve", 2);
  log("facts of 2", "control", 2);
  log("facts of 3", "control", 3);
  await turns();
  assert.deepEqual(logged, ["facts of 3 true"]);
  assert.equal(store.mapRecords.refuseWaiting(2), true);
  assert.deepEqual(logged.slice(1), ["entry of 2 false", "facts of 2 false"]);
  log("facts of 2", "control", 2);
  await turns();
  assert.deepEqual(logged.slice(3), ["facts of 2 true"]);
  platform.freeBytes = Number.MAX_SAFE_INTEGER;
  await later(platform);
  assert.deepEqual(logged.slice(4), ["filling true"]);
});
