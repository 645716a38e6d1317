import assert from "node:assert/strict";
import { test } from "node:test";
import { belongsTo, blockBytes, isBlockChecks, provenSpan } from "../../chunk/block-checks.ts";
import { newChunkKey } from "../../chunk/key.ts";
import { hashSliceBytes, outboardOf } from "../../chunk/outboard.ts";
import { segmentPath } from "../../log/segment-files.ts";
import { slotBytes } from "../../log/slot-table.ts";
import { Prng } from "../../platform/prng.ts";
import { KiB } from "../../sizes.ts";
import type { Store } from "../store.ts";
import { exploreCrashes, type StateCounts, type Story, settle } from "../testing/crash-states.ts";
import { chunkOf, type KnownChunk, openStore } from "../testing/store-story.ts";
import { DiskImage, TracePlatform } from "../testing/trace-disk.ts";
import { outboardsPath } from "./outboard-file.ts";

const origin = { branch: 3, grain: 11, firstSector: 0, sequence: 5 };

async function open(platform: TracePlatform, keepsBlockChecks = true): Promise<Store> {
  const { store } = await openStore(platform, 3 * slotBytes);
  store.chunks.slices.keepsBlockChecks = () => keepsBlockChecks;
  return store;
}

async function put({ chunks }: Store, { bytes }: KnownChunk): Promise<void> {
  // Received bytes come in parts, which need not end where blocks do.
  const parts = [bytes.subarray(0, 5000), bytes.subarray(5000)];
  const key = newChunkKey(parts, chunks.slices);
  await new Promise((resolve) => chunks.put(key, parts, origin, resolve));
  await settle();
}

/** Reads a block as a gateway does. Returns false if it is refused, and fails if it is wrong. */
async function isServed(store: Store, { key, bytes }: KnownChunk, first: number) {
  const span = { first, count: 1, inBlocks: true };
  const read = await store.chunks.slices.read(key, span);
  if (!read.ok) return false;
  const block = provenSpan(read.outboard, span, bytes.length, read.bytes);
  const truth = bytes.subarray(first * blockBytes, (first + 1) * blockBytes);
  assert.ok(block === null || block.equals(truth), "wrong bytes are served");
  return block !== null;
}

function imageOf(platform: TracePlatform): DiskImage {
  const image = new DiskImage();
  for (const event of platform.events) image.note(event);
  return image.afterPowerCut(() => true);
}

/** Stores chunks until one takes the slot of the first, which has been dropped. */
async function reuseSlot() {
  const platform = new TracePlatform();
  const store = await open(platform);
  const old = chunkOf(1, slotBytes);
  for (const seed of [1, 2, 3]) await put(store, chunkOf(seed, slotBytes));
  const before = imageOf(platform);
  const { segment, offsetBytes } = store.chunks.locate(old.key)!;
  const isInSlot = ({ key }: KnownChunk) => {
    const entry = store.chunks.locate(key);
    return entry?.segment === segment && entry.offsetBytes === offsetBytes;
  };
  store.chunks.drop(old.key);
  for (let count = 0; count < 2; count += 1) {
    store.checkpoint();
    await store.checkpointed();
  }
  let chunk = old;
  for (let seed = 4; !isInSlot(chunk); seed += 1) {
    chunk = chunkOf(seed, slotBytes);
    await put(store, chunk);
    assert.ok(store.chunks.has(chunk.key), "the slot is never used again");
  }
  store.checkpoint();
  await store.checkpointed();
  await store.close();
  return { platform, before, old, chunk, path: segmentPath(segment, true), offsetBytes };
}

test("a block is all that a small read takes from the disk, whatever the chunk's length", async () => {
  for (const lengthBytes of [32 * KiB, 32 * KiB + 512, 48 * KiB + 512, 64 * KiB]) {
    const platform = new TracePlatform();
    const chunks = [1, 2, 3].map((seed) => chunkOf(seed, lengthBytes));
    const writing = await open(platform);
    for (const chunk of chunks) await put(writing, chunk);
    await writing.close();
    const store = await open(platform);
    for (const chunk of chunks) {
      for (let first = 0; first * blockBytes < lengthBytes; first += 1) {
        const before = platform.readBytes;
        assert.ok(await isServed(store, chunk, first));
        assert.ok(platform.readBytes - before < blockBytes + 512);
      }
    }
  }
});

test("chunks of level 1 are read by slices, and a gateway of level 1 gets no block checks", async () => {
  const platform = new TracePlatform();
  const [old, fresh] = [chunkOf(1, slotBytes), chunkOf(2, slotBytes)];
  const store = await open(platform, false);
  await put(store, old);
  const { slices } = store.chunks;
  slices.keepsBlockChecks = () => true;
  await put(store, fresh);
  const ofOld = await slices.read(old.key, { first: 5, count: 1, inBlocks: true });
  assert.ok(ofOld.ok && !isBlockChecks(ofOld.outboard) && ofOld.bytes.length === hashSliceBytes);
  assert.ok(await isServed(store, old, 5));
  assert.deepEqual(await slices.read(fresh.key, { first: 1, count: 1, inBlocks: false }), {
    ok: true,
    outboard: outboardOf(fresh.bytes),
    bytes: fresh.bytes.subarray(hashSliceBytes, 2 * hashSliceBytes),
  });
});

test("no damage to a block or to its check lets wrong bytes be served", async () => {
  const { platform, before, chunk, path, offsetBytes } = await reuseSlot();
  const at = offsetBytes + 5 * blockBytes;
  const copy = (image: DiskImage, from: DiskImage, fromBytes: number) =>
    from.files.get(path)!.copy(image.files.get(path)!, at, fromBytes, fromBytes + blockBytes);
  const loseChecks = (image: DiskImage) =>
    before.files.get(outboardsPath)!.copy(image.files.get(outboardsPath)!);
  const damages: Record<string, (image: DiskImage) => unknown> = {
    "a flipped bit": (image) => image.files.get(path)![at + 77]!++,
    zeros: (image) => image.files.get(path)!.fill(0, at, at + blockBytes),
    "a lost write": (image) => copy(image, before, at),
    "a write of the next block": (image) => copy(image, image, at + blockBytes),
    "a write of the next slot": (image) => copy(image, image, at + slotBytes),
    "lost writes of the block and its check": (image) =>
      copy(image, before, at) + loseChecks(image),
  };
  for (const [what, damage] of Object.entries(damages)) {
    const image = imageOf(platform);
    damage(image);
    assert.equal(await isServed(await open(new TracePlatform(image)), chunk, 5), false, what);
  }
  // Checks that are lost or damaged are made again from the chunk.
  const lost = imageOf(platform);
  loseChecks(lost);
  assert.ok(await isServed(await open(new TracePlatform(lost)), chunk, 5));
  const read = await (await open(platform)).chunks.slices.read(chunk.key, {
    first: 5,
    count: 1,
    inBlocks: true,
  });
  assert.ok(read.ok);
  const checksAt = imageOf(platform).files.get(outboardsPath)!.indexOf(read.outboard);
  for (const byte of [5 * 8, read.outboard.length - 1]) {
    const flipped = imageOf(platform);
    flipped.files.get(outboardsPath)![checksAt + byte]! ^= 1;
    assert.ok(await isServed(await open(new TracePlatform(flipped)), chunk, 5));
  }
  for (let byte = 0; byte < read.outboard.length; byte += 1) {
    const flipped: Buffer = Buffer.from(read.outboard);
    flipped[byte]! ^= 1;
    assert.equal(belongsTo(flipped, chunk.key), false);
  }
});

test("an unreadable block marks its chunk as damaged, unless the error passes", async () => {
  for (const failures of [1, Number.POSITIVE_INFINITY]) {
    const platform = new TracePlatform();
    const store = await open(platform);
    const chunk = chunkOf(1, slotBytes);
    await put(store, chunk);
    const reported: Buffer[] = [];
    store.chunks.onDamaged = (key) => reported.push(key);
    const slots = segmentPath(store.chunks.locate(chunk.key)!.segment, true);
    let left = failures;
    platform.fail = (call, path) =>
      call === "read" && path === slots && left-- > 0 ? "EIO" : null;
    assert.equal(await isServed(store, chunk, 5), false);
    assert.deepEqual(reported, failures === 1 ? [] : [chunk.key]);
  }
});

test("after any power cut while a slot is reused, its chunk's blocks are served", async () => {
  const { platform, old, chunk } = await reuseSlot();
  let served = 0;
  const story: Story = {
    note: () => {},
    recover: async (crashed, what) => {
      const store = await open(crashed);
      for (const known of [old, chunk]) {
        const isThere = store.chunks.has(known.key);
        for (const first of [0, 15])
          assert.equal(await isServed(store, known, first), isThere, what);
        served += Number(isThere && known === chunk);
      }
      return { story, work: async () => {} };
    },
  };
  const counts: StateCounts = new Map();
  await exploreCrashes(
    { before: new DiskImage(), trace: platform.events, story },
    { statesPerCut: 3, cutShare: 1, workShare: 0 },
    { prng: new Prng(3), counts, name: "blocks" },
  );
  assert.ok(served > 10, `only ${served} states had the new chunk`);
});
