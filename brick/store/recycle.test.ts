import assert from "node:assert/strict";
import { test } from "node:test";
import { KiB, MiB } from "../sizes.ts";
import { Store } from "./store.ts";
import { DiskImage, type TraceEvent, TracePlatform } from "./testing/trace-disk.ts";

const identity = { clusterId: "00112233445566778899aabbccddeeff", brick: 7, uuid: "ab".repeat(16) };
const segmentBytes = 16 * MiB;
const recordBytes = 256 * KiB;
const tornSectors = 100;

function openStore(platform: TracePlatform): Promise<Store> {
  const sizes = { capacityBytes: 64 * segmentBytes, segmentBytes, diskFloorBytes: 1 * MiB };
  return Store.open(platform, { ...sizes, participants: [], identity });
}

/** The disk after a power cut that left only the beginning of the last batch. */
function afterTornBatch(platform: TracePlatform): DiskImage {
  const isBatch = (event: TraceEvent) =>
    event.type === "write" &&
    event.bytes.length > recordBytes &&
    event.bytes.length < 2 * recordBytes;
  const image = new DiskImage();
  for (const event of platform.events.slice(0, platform.events.findLastIndex(isBatch) + 1))
    image.note(event);
  const { unitCount } = image;
  return image.afterPowerCut((unit) => unit < unitCount - tornSectors);
}

/** The machine after a power cut that kept only synced data. */
function afterPowerCut(platform: TracePlatform, image: DiskImage): TracePlatform {
  for (const event of platform.events) image.note(event);
  return new TracePlatform(image.afterPowerCut(() => false));
}

function append(store: Store): Promise<boolean> {
  return new Promise((resolve) => {
    const parts = [Buffer.alloc(recordBytes, 1)];
    store.mapRecords.append(parts, null, resolve, { claim: "reserve" });
  });
}

async function turns(): Promise<"waits"> {
  for (let turn = 0; turn < 40; turn += 1) await new Promise((resolve) => setImmediate(resolve));
  return "waits";
}

/** Total size of the log's files. */
async function logBytes(platform: TracePlatform): Promise<number> {
  let bytes = 0;
  for (const name of await platform.disk.list("log")) {
    const file = await platform.disk.open(`log/${name}`);
    bytes += await file.sizeBytes();
    await file.close();
  }
  return bytes;
}

test("on a full disk, a recycled segment with a short file is not written past its end", async () => {
  // After a torn tail the log continues in a second segment. The first one has a short file.
  const first = new TracePlatform();
  first.allocates = false;
  const begun = await openStore(first);
  await turns();
  for (let record = 0; record < 2; record += 1) assert.equal(await append(begun), true);
  const torn = afterTornBatch(first);
  const second = new TracePlatform(torn);
  second.allocates = false;
  const recovered = await openStore(second);
  await turns();
  assert.ok(recovered.tornTail);
  assert.equal(await append(recovered), true);
  recovered.checkpoint();
  await recovered.checkpointed();
  const third = afterPowerCut(second, torn);
  const store = await openStore(third);
  await turns();
  assert.equal(await append(store), true);
  store.checkpoint();
  await store.checkpointed();
  assert.equal(await store.upkeep.recycle(), 1);
  third.freeBytes = 0;
  third.fireTimers();
  await turns();
  const before = await logBytes(third);
  assert.ok(before < 2 * segmentBytes);
  let appended = 0;
  while ((await Promise.race([append(store), turns()])) === true) appended += 1;
  assert.ok(store.mapRecords.isWaitingForSpace);
  // The writes used the preallocated space of both segments, but the files did not grow.
  assert.ok(appended * recordBytes > before / 2, `${appended} records`);
  assert.equal(await logBytes(third), before);
  assert.equal(third.crashed, null);
});
