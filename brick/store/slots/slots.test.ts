import assert from "node:assert/strict";
import { test } from "node:test";
import { isBlockChecks } from "../../chunk/block-checks.ts";
import { chunkKey } from "../../chunk/key.ts";
import { noOwner, type Owner } from "../../chunk/owner.ts";
import { slotBytes } from "../../log/slot-table.ts";
import { StoppedStore } from "../../rescue/stopped-store.ts";
import type { Store } from "../store.ts";
import type { StoreIdentity } from "../store-open.ts";
import { superblockPaths } from "../superblock.ts";
import { settle } from "../testing/crash-states.ts";
import { interceptFiles } from "../testing/slot-recording.ts";
import { openStore } from "../testing/store-story.ts";
import { DiskImage, TracePlatform } from "../testing/trace-disk.ts";
import { decodeSlotRecord, encodeSlotRecord } from "./slot-record.ts";

const origin = { branch: 1, grain: 1, firstSector: 0, sequence: 1 };
const bytesOf = (number: number) => Buffer.alloc(slotBytes, number);
const keyOf = (number: number) => chunkKey(bytesOf(number));

/** A store with four slots in a segment, whose disk calls a test can hold up. */
class Scene {
  readonly platform: TracePlatform;
  store!: Store;
  readonly #before: DiskImage;
  #held: { calls: RegExp; until: Promise<void> } | null = null;

  private constructor(image: DiskImage) {
    this.#before = image;
    this.platform = new TracePlatform(image);
    interceptFiles(this.platform.disk, (call, path) =>
      this.#held?.calls.test(`${call} ${path}`) ? this.#held.until : null,
    );
  }

  static async open(image = new DiskImage(), segmentSlots = 4): Promise<Scene> {
    const scene = new Scene(image);
    await scene.restart(segmentSlots);
    return scene;
  }

  async restart(segmentSlots = 4): Promise<void> {
    this.platform.kill();
    this.#held = null;
    this.store = (await openStore(this.platform, segmentSlots * slotBytes)).store;
  }

  /** Holds up the matching calls until the result is called. */
  hold(calls: RegExp): () => void {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#held = { calls, until: promise };
    return resolve;
  }

  async put(numbers: number[], owner = noOwner): Promise<void> {
    const putting = numbers.map(
      (number) =>
        new Promise((done) => {
          this.store.chunks.put(keyOf(number), bytesOf(number), origin, done, { owner });
        }),
    );
    for (const result of await Promise.all(putting))
      assert.partialDeepStrictEqual(result, { ok: true });
  }

  /** Drops the chunks, and makes a checkpoint. */
  free(...numbers: number[]): Promise<void> {
    for (const number of numbers) this.store.chunks.drop(keyOf(number));
    this.store.checkpoint();
    return this.store.checkpointed();
  }

  async evacuate(): Promise<void> {
    for (let step = 0; step < 8; step += 1) await this.store.upkeep.cleanStep(1, 0, "awaited");
  }

  /** The disk after a power cut, with the index of `indexFrom` if that is given. */
  image(indexFrom?: DiskImage): DiskImage {
    const image = this.#before.copy();
    for (const event of this.platform.events) image.note(event);
    if (indexFrom !== undefined) image.kv.clear();
    for (const [key, value] of indexFrom?.kv ?? []) image.kv.set(key, value);
    return image.afterPowerCut(() => false);
  }

  /** The chunks that puts would deduplicate against. Each of them must be readable. */
  async stored(): Promise<number[]> {
    const numbers = [...Array(12).keys()].filter((number) => this.store.chunks.has(keyOf(number)));
    for (const number of numbers) assert.ok((await this.store.chunks.read(keyOf(number))).ok);
    return numbers;
  }
}

async function turns(): Promise<void> {
  for (let turn = 0; turn < 10; turn += 1) await settle();
}

function placeOf({ files }: { files: Map<string, Buffer> }, number: number) {
  const [path, file] = [...files].find(([, bytes]) => bytes.includes(bytesOf(number)))!;
  assert.match(path, /^log\/slots-/);
  return { path, bytes: file.subarray(file.indexOf(bytesOf(number))) };
}

test("a record of slots has the documented bytes", () => {
  const location = { segment: 2, epoch: 3, offsetBytes: slotBytes, lengthBytes: slotBytes };
  const keys = [Buffer.alloc(32, 0xaa), Buffer.alloc(32, 0xbb)];
  const body = encodeSlotRecord(location, keys);
  assert.equal(body.toString("hex"), `000000020000000300010000${"a".repeat(64)}${"b".repeat(64)}`);
  const second = { key: keys[1], location: { ...location, offsetBytes: 2 * slotBytes } };
  assert.deepEqual(decodeSlotRecord(body), [{ key: keys[0], location }, second]);
});

test("an older or missing index is not believed about a slot that was used again", async () => {
  const scene = await Scene.open();
  await scene.put([1, 2, 3, 4]);
  await scene.free();
  const older = scene.image();
  await scene.free(1, 2);
  await scene.put([5]);
  scene.hold(/write log.segment/);
  void scene.put([6]);
  await turns();
  for (const index of [older, new DiskImage()]) {
    const again = await Scene.open(scene.image(index));
    assert.deepEqual([await again.stored(), again.store.space().chunkCount], [[3, 4, 5], 3]);
    await again.free();
    assert.deepEqual((await Scene.open(again.image())).platform.lines, []);
  }
});

test("a slot is used again only once the superblock has the checkpoint that freed it", async () => {
  for (const restarts of [false, true]) {
    const scene = await Scene.open();
    await scene.put([1, 2, 3, 4]);
    await scene.free();
    const older = scene.image();
    scene.hold(/write superblock/);
    void scene.free(1, 2, 3, 4);
    await turns();
    if (restarts) await scene.restart();
    await scene.put([5]);
    const again = await Scene.open(scene.image(older));
    assert.deepEqual(await again.stored(), restarts ? [2, 3, 4, 5] : [1, 2, 3, 4, 5]);
  }
});

test("a store without its index does not open once a segment of slots was recycled", async () => {
  const scene = await Scene.open();
  await scene.put([1]);
  await scene.free(1);
  await scene.evacuate();
  assert.equal(await scene.store.upkeep.recycle(), 1);
  await scene.put([2]);
  await assert.rejects(Scene.open(scene.image(new DiskImage())), /index_damaged \(missing\)/);
});

test("a start flushes the slots of a killed process before it relies on them", async () => {
  const scene = await Scene.open();
  scene.hold(/sync log.slots/);
  void scene.put([1]);
  await turns();
  await scene.restart();
  assert.deepEqual(await scene.stored(), [1]);
  assert.deepEqual(await (await Scene.open(scene.image())).stored(), [1]);
});

test("reads that are overtaken by the reuse of their slot find no damage", async () => {
  const scene = await Scene.open();
  const { chunks, counters } = scene.store;
  await scene.put([1, 2, 3, 4]);
  await chunks.slices.read(keyOf(1), { first: 0, count: 1, inBlocks: false });
  const release = scene.hold(/read log.slots/);
  const whole = chunks.read(keyOf(1));
  const many = chunks.readMany([keyOf(1), keyOf(2)]);
  const slice = chunks.slices.read(keyOf(1), { first: 0, count: 1, inBlocks: false });
  await scene.free(1);
  await scene.put([5]);
  release();
  assert.deepEqual(await whole, { ok: false, fault: { code: "absent" } });
  assert.deepEqual(
    [...(await many).reads, await slice].map(({ ok }) => ok),
    [false, true, false],
  );
  assert.equal(counters.corruptChunks, 0);
});

test("a chunk that moves keeps the owner and the fate that it has by then", async () => {
  const scene = await Scene.open();
  const { chunks, gauge } = scene.store;
  const owner = 7 as Owner;
  await scene.put([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16], owner);
  await scene.free(4, 8, 12, 16);
  const release = scene.hold(/write log.slots/);
  const moving = scene.evacuate();
  await turns();
  chunks.protect(keyOf(2), 8 as Owner);
  chunks.drop(keyOf(3));
  release();
  await moving;
  assert.equal(await scene.store.upkeep.recycle(), 1);
  assert.deepEqual([chunks.ownerOf(keyOf(1)), chunks.ownerOf(keyOf(2))], [owner, noOwner]);
  assert.deepEqual(await scene.stored(), [1, 2, 5, 6, 7, 9, 10, 11]);
  assert.equal(gauge.freeSlotBytes(), slotBytes);
});

test("a damaged slot is found by a replay or the scrub, is not moved, and is healed", async () => {
  const scene = await Scene.open();
  await scene.put([1, 2, 3, 4]);
  await scene.put([5, 6]);
  const image = scene.image();
  for (const disk of [image, scene.platform]) placeOf(disk, 1).bytes[9]! ^= 1;
  const { damagedAtOpen, counters } = (await Scene.open(image)).store;
  assert.deepEqual([damagedAtOpen, counters.corruptChunks], [[keyOf(1)], 1]);
  await scene.free(2, 3, 4);
  assert.deepEqual((await scene.store.upkeep.scrubStep(2 ** 30)).damagedKeys, [keyOf(1)]);
  await scene.evacuate();
  assert.equal(scene.store.counters.cleanerCopiedBytes, 2 * slotBytes);
  await scene.put([1]);
  assert.deepEqual(await scene.stored(), [1, 5, 6]);
  assert.deepEqual((await scene.store.upkeep.scrubStep(2 ** 30)).damagedRanges, []);
});

test("a healed chunk stays healed after a crash", async () => {
  const scene = await Scene.open();
  await scene.put([1]);
  await scene.free();
  placeOf(scene.platform, 1).bytes[9]! ^= 1;
  await scene.store.upkeep.scrubStep(2 ** 30);
  await scene.put([1]);
  await scene.restart();
  assert.deepEqual(await scene.stored(), [1]);
});

test("a lost file of slots costs only its chunks", async () => {
  const scene = await Scene.open();
  await scene.put([1]);
  await scene.free();
  const image = scene.image();
  image.names.delete(placeOf(image, 1).path);
  const again = await Scene.open(image);
  assert.deepEqual([await again.stored(), again.store.superblock.hasUnhealedDamage], [[], true]);
  await again.put([1]);
  assert.deepEqual(await again.stored(), [1]);
});

test("a chunk goes to the log if a new segment takes long", async () => {
  const scene = await Scene.open();
  await turns();
  scene.hold(/sync log.segment-00000002/);
  const putting = scene.put([1]);
  await turns();
  scene.platform.fireTimers();
  await putting;
  assert.deepEqual([await scene.stored(), scene.store.counters.slotBytesWritten], [[1], 0]);
});

test("slots leave the end of a small file system to the log", async () => {
  const scene = await Scene.open();
  await scene.put([1, 2, 3, 4]);
  scene.store.gauge.capacity.bytes = 16 * slotBytes;
  await scene.put([5]);
  assert.equal(scene.store.counters.slotBytesWritten, 4 * slotBytes);
  assert.deepEqual(await scene.stored(), [1, 2, 3, 4, 5]);
});

test("at most 4 MiB of slots are written at a time", async () => {
  const scene = await Scene.open(new DiskImage(), 48);
  const numbers = Array.from({ length: 80 }, (_, at) => at + 1);
  await scene.put(numbers);
  await scene.free(...numbers);
  const { counters } = scene.store;
  const beforeBytes = counters.slotBytesWritten;
  const goOn = scene.hold(/write log.slots/);
  const putting = scene.put(numbers);
  await turns();
  assert.equal(counters.slotBytesWritten - beforeBytes, 64 * slotBytes);
  goOn();
  await putting;
  assert.equal(counters.slotBytesWritten - beforeBytes, 80 * slotBytes);
});

/** A store with a segment of slots and zeros ahead of its log, on a disk whose flushes are slow. */
async function slowScene(): Promise<Scene> {
  const scene = await Scene.open();
  await scene.put([1]);
  await turns();
  scene.platform.fireTimers();
  await turns();
  let nowMs = 0;
  scene.platform.clock.nowMs = () => (nowMs += 2);
  scene.store.pace.flushMs = 2;
  return scene;
}

/** The calls to the log's files, such as "sync slots". */
function callsSince({ events }: TracePlatform, eventCount: number): string[] {
  return events
    .slice(eventCount)
    .flatMap((event) => ("path" in event ? `${event.type} ${event.path.slice(4, -9)}` : []));
}

test("where flushes are slow, a commit writes its slots before it flushes anything", async () => {
  const scene = await slowScene();
  const before = scene.platform.events.length;
  const goOn = scene.hold(/write log.slots/);
  const first = scene.put([2]);
  await turns();
  const others = [scene.put([3]), turns().then(() => scene.put([4]))];
  await turns().then(turns);
  goOn();
  await Promise.all([first, ...others]);
  const calls = callsSince(scene.platform, before);
  const ending = ["write segment", "sync segment", "sync slots"];
  assert.deepEqual(calls, ["write slots", ...ending, "write slots", "write slots", ...ending]);
});

test("slots that come while the disk is busy with earlier ones join their commit", async () => {
  const scene = await slowScene();
  const { platform, store } = scene;
  let nowMs = platform.clock.nowMs();
  platform.clock.nowMs = () => nowMs;
  store.pace.transfer.msPerMib = 100;
  const before = platform.events.length;
  const { flushes } = store.counters;
  const putting = [scene.put([2]), turns().then(() => scene.put([3]))];
  await turns().then(turns).then(turns);
  assert.deepEqual(callsSince(platform, before), ["write slots", "write slots"]);
  nowMs += 10;
  platform.fireTimers();
  await Promise.all(putting);
  assert.equal(store.counters.flushes, flushes + 1);
  assert.deepEqual(await (await Scene.open(scene.image())).stored(), [1, 2, 3]);
});

test("where even writes are slow, neither slots nor batch wait for the other", async () => {
  for (const first of ["segment", "slots"]) {
    const scene = await slowScene();
    const { platform, store } = scene;
    const before = platform.events.length;
    let goOn = scene.hold(/write log.slots/);
    const putting = scene.put([2]);
    await turns();
    if (first === "slots") {
      const endSlotWrite = goOn;
      goOn = scene.hold(/write log.segment/);
      platform.fireTimers();
      endSlotWrite();
    } else platform.fireTimers();
    await turns().then(turns);
    assert.equal(callsSince(platform, before).at(-1), `sync ${first}`);
    assert.equal(store.chunks.has(keyOf(2)), false);
    goOn();
    await putting;
    assert.deepEqual(await (await Scene.open(scene.image())).stored(), [1, 2]);
  }
});

test("a slot that shares a commit and finds no space is written again before its answer", async () => {
  for (const call of ["write", "sync"]) {
    const scene = await slowScene();
    const { platform } = scene;
    platform.fail = (kind, path) => (kind === call && path.includes("slots-") ? "ENOSPC" : null);
    const putting = scene.put([2]);
    await turns();
    assert.equal(scene.store.chunks.has(keyOf(2)), false);
    platform.fail = null;
    const before = platform.events.length;
    platform.fireTimers();
    await putting;
    const again = platform.events.slice(before);
    assert.ok(again.some((event) => event.type === "write" && event.path.includes("slots-")));
    assert.deepEqual(await (await Scene.open(scene.image())).stored(), [1, 2]);
  }
});

test("where flushes are slow, a background put waits for a host's commit or a timer", async () => {
  const scene = await slowScene();
  const { platform, store } = scene;
  await scene.put([2]);
  const nowMs = platform.clock.nowMs();
  const putInBackground = async (number: number) => {
    platform.clock.nowMs = () => nowMs;
    store.pace.flushMs = 2;
    store.chunks.put(keyOf(number), bytesOf(number), origin, () => {}, { isBackground: true });
    await turns();
    assert.equal(store.chunks.has(keyOf(number)), false);
  };
  await putInBackground(3);
  const { flushes } = store.counters;
  await new Promise((done) => store.mapRecords.append([Buffer.alloc(8)], null, done));
  assert.deepEqual([store.chunks.has(keyOf(3)), store.counters.flushes], [true, flushes + 1]);
  await putInBackground(4);
  platform.clock.nowMs = () => nowMs + 10;
  platform.fireTimers();
  await turns();
  assert.equal(store.chunks.has(keyOf(4)), true);
});

test("background puts do not wait for a host whose put is stuck behind them", async () => {
  for (const count of [64, 65]) {
    const scene = await Scene.open(new DiskImage(), 48);
    const { platform, store } = scene;
    const numbers = Array.from({ length: 80 }, (_, at) => at + 1);
    await scene.put(numbers);
    await scene.free(...numbers);
    await scene.put([100]);
    store.pace.flushMs = 2;
    for (const number of numbers.slice(0, count))
      store.chunks.put(keyOf(number), bytesOf(number), origin, () => {}, { isBackground: true });
    await turns();
    assert.equal(store.chunks.has(keyOf(1)), false);
    void scene.put([101]);
    await turns();
    assert.deepEqual([store.chunks.has(keyOf(101)), platform.crashed], [true, null]);
  }
});

/** Logs a map record that carries the chunk. */
function carry({ store }: Scene, key: Buffer, bytes: Buffer, owner = noOwner): Promise<unknown> {
  const chunk = { key, offsetBytes: 8, lengthBytes: bytes.length, origin };
  const options = { claim: "reserve", owner } as const;
  return new Promise((done) =>
    store.mapRecords.append([Buffer.alloc(8), bytes], chunk, done, options),
  );
}

async function settleCarried({ platform }: Scene): Promise<void> {
  platform.fireTimers();
  await turns().then(turns);
}

const isInSlot = ({ store }: Scene, number: number) =>
  store.chunks.locate(keyOf(number))!.offsetBytes % slotBytes === 0;

test("a chunk that a map record carries takes one flush, and gets its slot afterwards", async () => {
  const scene = await slowScene();
  const before = scene.platform.events.length;
  await carry(scene, keyOf(2), bytesOf(2));
  assert.deepEqual(callsSince(scene.platform, before), ["write segment", "sync segment"]);
  assert.deepEqual(await (await Scene.open(scene.image())).stored(), [1, 2]);
  scene.store.pace.flushMs = 0;
  await settleCarried(scene);
  assert.ok(isInSlot(scene, 2));
});

test("a carried chunk keeps the owner and the fate that it has when its slot is durable", async () => {
  const scene = await Scene.open();
  const { chunks } = scene.store;
  await scene.put([1]);
  for (const number of [2, 3, 4]) await carry(scene, keyOf(number), bytesOf(number), 7 as Owner);
  const goOn = scene.hold(/write log.slots/);
  await settleCarried(scene);
  chunks.protect(keyOf(3), 8 as Owner);
  chunks.drop(keyOf(4));
  goOn();
  await turns().then(turns);
  assert.ok(isInSlot(scene, 2) && isInSlot(scene, 3));
  assert.deepEqual([chunks.ownerOf(keyOf(2)), chunks.ownerOf(keyOf(3))], [7, noOwner]);
  assert.equal(chunks.has(keyOf(4)), false);
});

test("carried chunks get block checks, unless their bytes do not match their key", async () => {
  const scene = await Scene.open();
  scene.store.chunks.slices.keepsBlockChecks = () => true;
  const half = bytesOf(3).subarray(slotBytes / 2);
  await carry(scene, keyOf(2), bytesOf(2));
  await carry(scene, chunkKey(half), half);
  await carry(scene, keyOf(4), bytesOf(5));
  await settleCarried(scene);
  assert.equal(isInSlot(scene, 4), false);
  // After a restart only stored outboards are block checks.
  await scene.store.close();
  await scene.restart();
  for (const key of [keyOf(2), chunkKey(half)]) {
    const read = await scene.store.chunks.slices.read(key, { first: 1, count: 1, inBlocks: true });
    assert.ok(read.ok && isBlockChecks(read.outboard));
  }
});

test("a carried chunk that finds no slot is not logged again", async () => {
  const scene = await Scene.open();
  await scene.put([1, 2, 3, 4]);
  await carry(scene, keyOf(5), bytesOf(5));
  scene.platform.freeBytes = 0;
  const { flushes } = scene.store.counters;
  await settleCarried(scene);
  assert.deepEqual([isInSlot(scene, 5), scene.store.counters.flushes], [false, flushes]);
});

test("a full file system adds no slots, and the free ones are still used", async () => {
  const scene = await Scene.open();
  await scene.put([1, 2, 3, 4, 5, 6, 7, 8]);
  await scene.free(1, 2);
  scene.platform.freeBytes = 0;
  await scene.put([9, 10]);
  assert.deepEqual([scene.store.isFileSystemFull, scene.store.gauge.freeSlotBytes()], [true, 0]);
  assert.deepEqual(await (await Scene.open(scene.image())).stored(), [3, 4, 5, 6, 7, 8, 9, 10]);
});

test("a rescue finds chunks in slots by the index, by their records, or by hashes alone", async () => {
  const scene = await Scene.open();
  await scene.put([1, 2]);
  await scene.free();
  await scene.put([3]);
  const bare = scene.image(new DiskImage());
  bare.names.delete("log/segment-00000001");
  for (const image of [scene.image(), bare]) {
    // The row of the stand-in for the map is no real map record.
    image.kv.delete("\x02\x01");
    const stopped = await openStopped(image, null);
    for (const number of [1, 2, 3]) assert.ok(await stopped.read(keyOf(number)), `${number}`);
  }
});

test("a rescue without superblocks finds the log's salt, which hosts cannot know", async () => {
  const scene = await Scene.open();
  const small = Buffer.alloc(512, 1);
  await new Promise((done) => scene.store.chunks.put(chunkKey(small), small, origin, done));
  const image = scene.image(new DiskImage());
  for (const path of superblockPaths) image.names.delete(path);
  const { clusterId, brick, uuid, logSalt } = scene.store.superblock;
  const stopped = await openStopped(image, { clusterId, brick, uuid });
  assert.ok(await stopped.read(chunkKey(small)));

  const twin = new TracePlatform();
  twin.prng.uint32();
  const { superblock } = (await openStore(twin)).store;
  assert.equal(superblock.uuid, uuid);
  assert.notEqual(superblock.logSalt, logSalt);
});

function openStopped(image: DiskImage, identity: StoreIdentity | null): Promise<StoppedStore> {
  const platform = new TracePlatform(image);
  const emptyKv = () => new TracePlatform().disk.openKv("");
  const { disk } = platform;
  const files = { ...disk, copyKv: disk.openKv, emptyKv, salvageKv: () => assert.fail() };
  return StoppedStore.open(platform, files, identity);
}
