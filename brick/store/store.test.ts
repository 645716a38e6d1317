import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkKey } from "../chunk/key.ts";
import { noOwner } from "../chunk/owner.ts";
import { KiB, MiB } from "../sizes.ts";
import { keyName } from "./index/chunk-index.ts";
import { chunkKvKey } from "./index/store-keys.ts";
import { Store } from "./store.ts";
import type { PutResult, StoreParticipant } from "./store-options.ts";
import { DiskImage, TracePlatform } from "./testing/trace-disk.ts";

const identity = { clusterId: "00112233445566778899aabbccddeeff", brick: 7, uuid: "ab".repeat(16) };
const origin = { branch: 3, grain: 11, firstSector: 0, sequence: 5 };

function chunkOf(seed: number, lengthBytes = 1024): Buffer {
  const bytes = Buffer.alloc(lengthBytes, seed & 0xff);
  bytes.writeUInt32BE(seed, 0);
  return bytes;
}

function openStore(platform: TracePlatform, participants: StoreParticipant[] = [], more = {}) {
  const sizes = { capacityBytes: 8 * 64 * KiB, segmentBytes: 64 * KiB, diskFloorBytes: 0 };
  return Store.open(platform, { ...sizes, participants, identity, ...more });
}

function put(store: Store, bytes: Buffer): Promise<PutResult> {
  return new Promise((resolve) => store.chunks.put(chunkKey(bytes), bytes, origin, resolve));
}

function append(store: Store, record: Buffer, reserve = false): Promise<boolean> {
  const claim = reserve ? "reserve" : "ordinary";
  return new Promise((resolve) => store.mapRecords.append([record], null, resolve, { claim }));
}

/** The disk after a power cut that kept only synced data. */
function imageOf(platform: TracePlatform, before = new DiskImage()): DiskImage {
  const image = before.copy();
  for (const event of platform.events) image.note(event);
  return image;
}

test("a chunk is stored, found, read back and deduplicated", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  const bytes = chunkOf(1);
  assert.equal(store.chunks.has(chunkKey(bytes)), false);
  assert.deepEqual(await put(store, bytes), { ok: true, deduplicated: false });
  assert.equal(store.chunks.has(chunkKey(bytes)), true);
  assert.deepEqual(await store.chunks.read(chunkKey(bytes)), { ok: true, bytes });
  assert.deepEqual(await put(store, chunkOf(1)), { ok: true, deduplicated: true });
  assert.equal(store.space().chunkCount, 1);
  assert.equal(store.counters.dedupBytes, 1024);
  const absent = await store.chunks.read(chunkKey(chunkOf(2)));
  assert.deepEqual(absent, { ok: false, fault: { code: "absent" } });
  await store.close();
});

test("equal chunks in one commit are written once and answered after the flush", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  const results = await Promise.all([put(store, chunkOf(1)), put(store, chunkOf(1))]);
  assert.deepEqual(
    results.map((result) => result.ok && result.deduplicated),
    [false, true],
  );
  assert.equal(store.counters.flushes <= 1, true);
  assert.equal(store.space().chunkCount, 1);
});

test("a clean shutdown or a power cut between commits leaves no torn tail", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  await put(store, chunkOf(1));
  const afterPowerCut = await openStore(new TracePlatform(imageOf(platform)));
  assert.equal(afterPowerCut.tornTail, false);
  assert.equal(afterPowerCut.superblock.boot, 2);
  await store.close();
  const reopened = await openStore(new TracePlatform(imageOf(platform)));
  assert.equal(reopened.tornTail, false);
  assert.equal(reopened.chunks.has(chunkKey(chunkOf(1))), true);
  assert.equal(reopened.space().chunkCount, 1);
});

test("a chunk inside a map record is indexed, and the record is replayed after a restart", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  const bytes = chunkOf(9, 2048);
  const head = Buffer.from("map record ");
  const chunk = { key: chunkKey(bytes), offsetBytes: head.length, lengthBytes: 2048, origin };
  const ok = await new Promise((resolve) => store.mapRecords.append([head, bytes], chunk, resolve));
  assert.equal(ok, true);
  assert.deepEqual(await store.chunks.read(chunk.key), { ok: true, bytes });
  const records: Buffer[] = [];
  const participant = collector(records);
  const reopened = await openStore(new TracePlatform(imageOf(platform)), [participant]);
  assert.deepEqual(records, [Buffer.concat([head, bytes])]);
  assert.deepEqual(await reopened.chunks.read(chunk.key), { ok: true, bytes });
});

test("a small chunk that is logged again without a look-up protects its first copy", async () => {
  const platform = new TracePlatform();
  const first = await openStore(platform);
  const bytes = chunkOf(9, 2048);
  const chunk = { key: chunkKey(bytes), offsetBytes: 0, lengthBytes: 2048, origin };
  await put(first, bytes);
  await first.close();
  const store = await openStore(platform);
  store.protection.advanceTo(5);
  assert.equal(store.chunks.protectIfCached(chunk.key, noOwner), false);
  await new Promise((resolve) => store.mapRecords.append([bytes], chunk, resolve));
  assert.equal(store.space().chunkCount, 1);
  // A round of garbage collection that marks nothing.
  const pace = { stepChunks: 100, rest: async () => {}, mayGoOn: () => true };
  await store.marks.take(5, []);
  assert.ok(await store.marks.check(5, pace));
  assert.ok(await store.marks.sweep({ epoch: 5, before: 4 }, pace, () => false));
  assert.equal(store.chunks.protectIfCached(chunk.key, noOwner), true);
});

function collector(records: Buffer[]): StoreParticipant {
  return {
    replay: (record) => void records.push(record),
    collect: () => [],
    collected: () => {},
    dirtyBytes: 0,
  };
}

test("a full brick refuses ordinary log records, but takes mandatory ones beyond its capacity", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform, [], { capacityBytes: 4 * 64 * KiB });
  let stored = 0;
  for (let seed = 0; seed < 100; seed += 1) {
    const result = await put(store, chunkOf(seed, 8192));
    if (result.ok) stored += 1;
    else assert.equal(result.fault.code, "no_space");
  }
  assert.ok(stored >= 5 && stored <= 15, `${stored} chunks`);
  assert.equal(store.space().full, true);
  for (let logged = 0; logged < 25; logged += 1) {
    assert.equal(await append(store, Buffer.alloc(8192), true), true);
  }
  assert.ok(store.gauge.logBytes() > 4 * 64 * KiB);
  assert.equal(await append(store, Buffer.alloc(8192)), false);
  assert.equal((await put(store, chunkOf(500, 8192))).ok, false);
  assert.equal(platform.crashed, null);
  await store.close();
});

test("a brick on a full disk reports full, and accepts chunks again once space is freed", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  platform.freeBytes = 0;
  const results: PutResult[] = [];
  for (let seed = 0; seed < 20; seed += 1) results.push(await put(store, chunkOf(seed, 8192)));
  assert.equal(results.at(-1)!.ok, false);
  assert.equal(store.space().full, true);
  assert.equal(await append(store, Buffer.alloc(512), true), true);
  assert.equal(platform.crashed, null);
  platform.freeBytes = Number.MAX_SAFE_INTEGER;
  platform.fireTimers();
  await new Promise((resolve) => setImmediate(resolve));
  assert.deepEqual(await put(store, chunkOf(99, 8192)), { ok: true, deduplicated: false });
});

test("a failed flush stops the brick and acknowledges nothing", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  let answered = false;
  const listeners = process.listeners("unhandledRejection");
  process.removeAllListeners("unhandledRejection");
  const ended = new Promise((resolve) => process.once("unhandledRejection", resolve));
  platform.fail = (kind, path) => (kind === "sync" && path.startsWith("log/") ? "EIO" : null);
  store.chunks.put(chunkKey(chunkOf(1)), chunkOf(1), origin, () => (answered = true));
  await ended;
  for (const listener of listeners) process.on("unhandledRejection", listener);
  assert.equal(answered, false);
  assert.notEqual(platform.crashed, null);
});

test("a checkpoint shortens the replay and loses nothing", async () => {
  const platform = new TracePlatform();
  const records: Buffer[] = [];
  const store = await openStore(platform);
  await put(store, chunkOf(1));
  await append(store, Buffer.from("before"));
  store.checkpoint();
  await store.checkpointed();
  await append(store, Buffer.from("after"));
  await put(store, chunkOf(2));
  const reopened = await openStore(new TracePlatform(imageOf(platform)), [collector(records)]);
  assert.deepEqual(records.map(String), ["after"]);
  assert.equal(reopened.space().chunkCount, 2);
  assert.deepEqual(await reopened.chunks.read(chunkKey(chunkOf(1))), {
    ok: true,
    bytes: chunkOf(1),
  });
});

test("a segment truncated or deleted since the checkpoint is reported as a torn tail", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  await put(store, chunkOf(1, 16 * KiB));
  store.checkpoint();
  await store.checkpointed();
  await append(store, Buffer.from("after"));
  for (const keptBytes of [0, 4 * KiB]) {
    const image = imageOf(platform);
    const [[name, file]] = [...image.names].filter(([path]) => path.startsWith("log/")) as [
      [string, number],
    ];
    if (keptBytes === 0) image.names.delete(name);
    else image.contents.set(file, image.contents.get(file)!.subarray(0, keptBytes));
    const reopened = await openStore(new TracePlatform(image));
    assert.equal(reopened.tornTail, true, `${keptBytes} bytes are left`);
  }
});

test("changes made while a checkpoint is written belong to the next one", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  const [kept, dropped, added] = [1, 2, 3].map((seed) => chunkOf(seed, 8192)) as [
    Buffer,
    Buffer,
    Buffer,
  ];
  await put(store, kept);
  await put(store, dropped);
  store.checkpoint();
  store.chunks.drop(chunkKey(dropped));
  const adding = put(store, added);
  assert.equal(store.counters.checkpoints, 0);
  assert.deepEqual(
    [store.chunks.has(chunkKey(kept)), store.chunks.has(chunkKey(dropped))],
    [true, false],
  );
  await store.checkpointed();
  await adding;
  assert.equal(store.counters.checkpoints, 1);
  assert.deepEqual(
    [store.chunks.has(chunkKey(kept)), store.chunks.has(chunkKey(dropped))],
    [true, false],
  );
  // After a power cut now, the dropped chunk is back: its removal was not durable yet.
  const before = await openStore(new TracePlatform(imageOf(platform)));
  assert.deepEqual([before.chunks.has(chunkKey(dropped)), before.space().chunkCount], [true, 3]);
  store.checkpoint();
  await store.checkpointed();
  const after = await openStore(new TracePlatform(imageOf(platform)));
  assert.deepEqual([after.chunks.has(chunkKey(dropped)), after.space().chunkCount], [false, 2]);
  for (const bytes of [kept, added]) {
    assert.deepEqual(await after.chunks.read(chunkKey(bytes)), { ok: true, bytes });
  }
});

test("closing the store finishes the checkpoint in progress and starts no other", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  await put(store, chunkOf(1));
  let isClosed = false;
  const closing = store.close().then(() => (isClosed = true));
  while (!isClosed) {
    store.checkpoint();
    await new Promise((resolve) => setImmediate(resolve));
  }
  await closing;
  const { checkpoints } = store.counters;
  store.checkpoint();
  await store.checkpointed();
  assert.equal(store.counters.checkpoints, checkpoints);
  assert.equal(platform.crashed, null);
});

test("a segment emptied during a checkpoint is kept until the next one", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  const seeds = [...Array(12).keys()];
  for (const seed of seeds) await put(store, chunkOf(seed, 8192));
  store.checkpoint();
  for (const seed of seeds) store.chunks.drop(chunkKey(chunkOf(seed, 8192)));
  assert.equal(await store.upkeep.recycle(), 0);
  store.checkpoint();
  assert.equal(await store.upkeep.recycle(), 2);
  const reopened = await openStore(new TracePlatform(imageOf(platform)));
  assert.equal(reopened.space().chunkCount, 0);
});

test("after a dead segment is recycled, its chunks are gone and new ones can be stored", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  const seeds = [...Array(12).keys()];
  for (const seed of seeds) await put(store, chunkOf(seed, 8192));
  const usedBytes = store.gauge.logBytes();
  for (const seed of seeds) store.chunks.drop(chunkKey(chunkOf(seed, 8192)));
  assert.equal(await store.upkeep.recycle(), 0, "nothing before a checkpoint has passed");
  store.checkpoint();
  await store.checkpointed();
  assert.equal(await store.upkeep.recycle(), 2);
  assert.equal(store.gauge.logBytes() < usedBytes, true);
  assert.equal(store.chunks.has(chunkKey(chunkOf(0, 8192))), false);
  for (const seed of seeds) {
    const result = await put(store, chunkOf(seed + 100, 8192));
    assert.deepEqual(result, { ok: true, deduplicated: false });
  }
  const image = imageOf(platform);
  const reopened = await openStore(new TracePlatform(image));
  assert.equal(reopened.damage.length, 0);
  for (const seed of seeds) {
    const bytes = chunkOf(seed + 100, 8192);
    assert.deepEqual(await reopened.chunks.read(chunkKey(bytes)), { ok: true, bytes });
    assert.equal(reopened.chunks.has(chunkKey(chunkOf(seed, 8192))), false);
  }
});

test("a put is not deduplicated against a stale index entry of a recycled segment", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  for (let seed = 0; seed < 6; seed += 1) await put(store, chunkOf(seed, 8192));
  store.checkpoint();
  await store.checkpointed();
  const kvKey = chunkKvKey(chunkKey(chunkOf(0, 8192)));
  const stale = store.kv.get(kvKey)!;
  for (let seed = 0; seed < 6; seed += 1) store.chunks.drop(chunkKey(chunkOf(seed, 8192)));
  store.checkpoint();
  await store.checkpointed();
  assert.equal(await store.upkeep.recycle(), 1);
  store.kv.write([{ key: kvKey, value: stale }], { sync: true });
  assert.equal(store.chunks.has(chunkKey(chunkOf(0, 8192))), false);
  assert.deepEqual(await put(store, chunkOf(0, 8192)), { ok: true, deduplicated: false });
});

test("scrub finds exactly the chunks whose bytes changed", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  for (let seed = 0; seed < 12; seed += 1) await put(store, chunkOf(seed, 8192));
  const clean = await store.upkeep.scrubStep(2 ** 30);
  assert.deepEqual(clean, {
    scannedBytes: 12 * 12288,
    chunksVerified: 12,
    damagedKeys: [],
    damagedRanges: [],
    finished: true,
  });
  // Flips a bit in a body, and destroys a batch header.
  const file = platform.files.get("log/segment-00000001")!;
  file[4096]! ^= 1;
  file[12288 + 20]! ^= 4;
  const keys: string[] = [];
  for (;;) {
    const step = await store.upkeep.scrubStep(16 * KiB);
    keys.push(...step.damagedKeys.map((key) => key.toString("hex")));
    if (step.finished) break;
  }
  assert.deepEqual(keys, [chunkKey(chunkOf(0, 8192)).toString("hex")]);
  assert.equal(store.chunks.has(chunkKey(chunkOf(0, 8192))), false);
  // A put stores a damaged chunk again.
  assert.deepEqual(await put(store, chunkOf(0, 8192)), { ok: true, deduplicated: false });
  const read = await store.chunks.read(chunkKey(chunkOf(0, 8192)));
  assert.deepEqual(read, { ok: true, bytes: chunkOf(0, 8192) });
});

test("a batched read returns the intact chunks even if others are damaged or missing", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform, [], { capacityBytes: 16 * MiB, segmentBytes: 1 * MiB });
  const lengths = [512, 8192, 65_536, 8192, 65_536, 8192, 65_536, 65_536, 65_536];
  const chunks = lengths.map((length, seed) => chunkOf(seed, length));
  await Promise.all(chunks.map((chunk) => put(store, chunk)));
  const damaged = chunkKey(chunks[5]!);
  const segment = platform.files.get("log/segment-00000001")!;
  segment[segment.indexOf(chunks[5]!)]! ^= 1;
  assert.deepEqual(await store.chunks.read(damaged), { ok: false, fault: { code: "corrupt" } });
  const late = chunkOf(99, 8192);
  const putting = put(store, late);
  const absent = chunkKey(chunkOf(100));
  const keys = [...chunks.map((chunk) => chunkKey(chunk)), chunkKey(late), absent].reverse();
  const { reads, giveBack } = await store.chunks.readMany(keys);
  const found = reads.map((read) => (read.ok ? keyName(chunkKey(read.bytes)) : read.fault.code));
  const expected = keys.map(keyName);
  expected[0] = "absent";
  expected[expected.indexOf(keyName(damaged))] = "corrupt";
  assert.deepEqual(found, expected);
  giveBack();
  await putting;
});

test("a damaged chunk is not returned, and counts as absent", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  await put(store, chunkOf(1, 8192));
  platform.files.get("log/segment-00000001")![4096]! ^= 1;
  const key = chunkKey(chunkOf(1, 8192));
  // `readMany` does not verify: its caller does, and then retries with `read`.
  const [unproven] = (await store.chunks.readMany([key])).reads;
  assert.ok(unproven?.ok && !chunkKey(unproven.bytes).equals(key));
  assert.equal(store.chunks.has(key), true);
  assert.deepEqual(await store.chunks.read(key), { ok: false, fault: { code: "corrupt" } });
  assert.equal(store.chunks.has(key), false);
});

test("a chunk that was healed in the log stays healed after a crash", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  const key = chunkKey(chunkOf(1, 8192));
  await put(store, chunkOf(1, 8192));
  store.checkpoint();
  await store.checkpointed();
  platform.files.get("log/segment-00000001")![4096]! ^= 1;
  assert.ok(!(await store.chunks.read(key)).ok);
  await put(store, chunkOf(1, 8192));
  platform.kill();
  assert.ok((await (await openStore(platform)).chunks.read(key)).ok);
});

test("damage in the middle of the log is reported; records before and after it are kept", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  for (let seed = 0; seed < 4; seed += 1) await put(store, chunkOf(seed));
  for (const at of [0, 4096 + 30, 4096 + 64 + 50, 4096 + 300]) {
    const image = imageOf(platform);
    image.files.get("log/segment-00000001")![at]! ^= 0x10;
    const reopened = await openStore(new TracePlatform(image));
    assert.equal(reopened.damage.length, 1, `flip at ${at}`);
    assert.equal(reopened.damaged, true);
    assert.equal(reopened.tornTail, false);
    const seen: boolean[] = [];
    for (let seed = 0; seed < 4; seed += 1) {
      const read = await reopened.chunks.read(chunkKey(chunkOf(seed)));
      if (read.ok) assert.deepEqual(read.bytes, chunkOf(seed));
      seen.push(read.ok);
    }
    // Without its batch header a record is still found by its own header.
    const lost = at === 0 || at === 4096 + 30 ? -1 : 1;
    assert.deepEqual(
      seen,
      [0, 1, 2, 3].map((seed) => seed !== lost),
      `flip at ${at}`,
    );
  }
});

test("a store without a checkpoint opens after the disk has lost its first write", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  for (let seed = 0; seed < 2; seed += 1) await put(store, chunkOf(seed));
  const image = imageOf(platform);
  image.files.get("log/segment-00000001")!.fill(0, 0, 4096);
  const reopened = await openStore(new TracePlatform(image));
  assert.deepEqual([reopened.damaged, reopened.damage.length], [true, 1]);
  const seen = [0, 1].map((seed) => reopened.chunks.has(chunkKey(chunkOf(seed))));
  assert.deepEqual(seen, [false, true]);
});

test("a torn log tail is discarded, and reported across restarts until the flag is cleared", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  for (let seed = 0; seed < 3; seed += 1) await put(store, chunkOf(seed));
  const image = imageOf(platform);
  image.files.get("log/segment-00000001")![2 * 4096 + 300]! ^= 1;
  const secondHost = new TracePlatform(image);
  const second = await openStore(secondHost);
  assert.equal(second.tornTail, true);
  assert.equal(second.chunks.has(chunkKey(chunkOf(2))), false);
  assert.equal(second.chunks.has(chunkKey(chunkOf(1))), true);
  // The torn batch is destroyed, and the log continues in another segment.
  const torn = secondHost.files.get("log/segment-00000001")!.subarray(2 * 4096, 3 * 4096);
  assert.ok(torn.equals(Buffer.alloc(4096)));
  await put(second, chunkOf(5));
  assert.ok(
    secondHost.files
      .get("log/segment-00000001")!
      .subarray(2 * 4096)
      .every((byte) => byte === 0),
  );
  const third = await openStore(new TracePlatform(imageOf(secondHost, image)));
  assert.equal(third.tornTail, true);
  assert.equal(third.damage.length, 0);
  assert.equal(third.chunks.has(chunkKey(chunkOf(5))), true);
  await third.settleLoss();
  assert.equal(third.tornTail, false);
});
