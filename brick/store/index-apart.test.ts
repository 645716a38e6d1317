import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkKey } from "../chunk/key.ts";
import { KiB, MiB } from "../sizes.ts";
import { Store } from "./store.ts";
import { DiskImage, TracePlatform } from "./testing/trace-disk.ts";

/** Tests a store whose index is on another disk than its log. */

const identity = { clusterId: "00112233445566778899aabbccddeeff", brick: 7, uuid: "ab".repeat(16) };
const origin = { branch: 3, grain: 11, firstSector: 0, sequence: 5 };
const sizes = { capacityBytes: 1 * MiB, segmentBytes: 64 * KiB, diskFloorBytes: 1 * MiB };

function openStore(data: TracePlatform, flash: TracePlatform): Promise<Store> {
  Object.assign(data.disk, { indexDisk: flash.disk });
  return Store.open(data, { ...sizes, participants: [], identity });
}

async function putAndCheckpoint(store: Store, byte: number): Promise<void> {
  const bytes = Buffer.alloc(8192, byte);
  await new Promise((resolve) => store.chunks.put(chunkKey(bytes), bytes, origin, resolve));
  store.checkpoint();
  await store.checkpointed();
}

async function later(platform: TracePlatform): Promise<void> {
  platform.fireTimers();
  for (let turn = 0; turn < 20; turn += 1) await new Promise((resolve) => setImmediate(resolve));
}

/** A copy of what the disk has synced so far. */
function copyOf(platform: TracePlatform): TracePlatform {
  const image = new DiskImage();
  for (const event of platform.events) image.note(event);
  return new TracePlatform(image);
}

test("the index waits for space on its own disk, not on the log's", async () => {
  const [data, flash] = [new TracePlatform(), new TracePlatform()];
  const store = await openStore(data, flash);
  store.watchSpace(() => {});
  const plenty = flash.freeBytes;
  const indexLines = () => data.lines.filter((line) => line.startsWith("index:"));
  flash.freeBytes = 0;
  await later(data);
  await later(data);
  assert.equal(store.isFileSystemFull, true);
  assert.match(indexLines().join("\n"), /^index: the file system has no space[^\n]*$/);
  flash.freeBytes = plenty;
  data.freeBytes = 0;
  await later(data);
  await later(data);
  assert.deepEqual(indexLines().slice(1), ["index: there is space again"]);
});

test("a log that is older than its index is refused", async () => {
  const [data, flash] = [new TracePlatform(), new TracePlatform()];
  const store = await openStore(data, flash);
  // Enough chunks for several segments, so that the older log ends in this one or an earlier one.
  for (let byte = 1; byte <= 12; byte += 1) {
    const older = copyOf(data);
    await putAndCheckpoint(store, byte);
    await assert.rejects(openStore(older, copyOf(flash)), /newer than the log/);
    const same = await openStore(copyOf(data), copyOf(flash));
    assert.equal(same.space().chunkCount, byte);
  }
});
