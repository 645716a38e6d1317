import assert from "node:assert/strict";
import { test } from "node:test";
import { cutChunk, fragmentName } from "../../chunk/fragment.ts";
import { chunkKey } from "../../chunk/key.ts";
import { areSlicesOf, hashSliceBytes, isOutboardOf, outboardOf } from "../../chunk/outboard.ts";
import { logFolder } from "../../log/segment-files.ts";
import { memoryPartsDefault } from "../../memory/memory-budget.ts";
import type { Platform } from "../../platform/platform.ts";
import { Prng } from "../../platform/prng.ts";
import { KiB, MiB, sectorBytes } from "../../sizes.ts";
import { Store } from "../store.ts";
import { TracePlatform } from "../testing/trace-disk.ts";
import { outboardsPath } from "./outboard-file.ts";

const identity = { clusterId: "00112233445566778899aabbccddeeff", brick: 7, uuid: "ab".repeat(16) };
const origin = { branch: 3, grain: 11, firstSector: 0, sequence: 5 };
const chunkBytes = 64 * KiB;
const partBytes = hashSliceBytes;
const slicesAt = (first: number, count = 1) => ({ first, count, inBlocks: false });

/** Opens a store with too little memory to cache slice hashes, so that they are read from disk. */
function openStore(platform: Platform, outboardCacheBytes = 0): Promise<Store> {
  const sizes = { capacityBytes: 16 * MiB, segmentBytes: 1 * MiB, diskFloorBytes: 0 };
  const memory = { ...memoryPartsDefault, outboardCacheBytes };
  return Store.open(platform, { ...sizes, memory, participants: [], identity });
}

async function fill(
  store: Store,
  count: number,
  { isOwn = false, lengthBytes = chunkBytes } = {},
): Promise<Buffer[]> {
  const prng = new Prng(5);
  const chunks = Array.from({ length: count }, () => prng.fill(Buffer.alloc(lengthBytes)));
  const stored = chunks.map((chunk) => {
    if (isOwn) store.chunks.slices.expect(chunkKey(chunk), outboardOf(chunk), chunk);
    return new Promise((resolve) => store.chunks.put(chunkKey(chunk), chunk, origin, resolve));
  });
  await Promise.all(stored);
  await turn();
  return chunks;
}

/** Yields to the event loop, so that background work can finish. */
const turn = () => new Promise((resolve) => setImmediate(resolve));

/** The same machine, with reads and writes of one path delayed by some turns of the event loop. */
function withSlow(platform: TracePlatform, slowPath: string, turns: number): Platform {
  const open: Platform["disk"]["open"] = async (path, options) => {
    const file = await platform.disk.open(path, options);
    if (!path.startsWith(slowPath)) return file;
    let inFlight = 0;
    const slowly = async <T>(act: () => Promise<T>): Promise<T> => {
      inFlight += 1;
      for (let left = turns; left > 0; left -= 1) await turn();
      inFlight -= 1;
      return act();
    };
    return {
      ...file,
      read: (...asked) => slowly(() => file.read(...asked)),
      write: (...given) => slowly(() => file.write(...given)),
      close: async () => assert.equal(inFlight, 0, `${path} is closed while it is in use`),
    };
  };
  const { clock, network, prng } = platform;
  const disk = { ...platform.disk, open };
  return {
    clock,
    network,
    prng,
    disk,
    log: () => {},
    trace: () => {},
    crash: (reason) => platform.crash(reason),
  };
}

/** Reads and checks a slice; returns how many bytes of whole sectors were read from the disk. */
async function readSlice(
  platform: TracePlatform,
  store: Store,
  chunk: Buffer,
  slice: number,
): Promise<number> {
  const before = platform.readBytes;
  const key = chunkKey(chunk);
  const read = await store.chunks.slices.read(key, slicesAt(slice));
  assert(read.ok);
  const fromBytes = slice * hashSliceBytes;
  assert.deepEqual(read.bytes, chunk.subarray(fromBytes, fromBytes + hashSliceBytes));
  assert(isOutboardOf(read.outboard, key) && areSlicesOf(read.outboard, slice, read.bytes));
  await turn();
  return Math.floor((platform.readBytes - before) / sectorBytes) * sectorBytes;
}

test("after a chunk was read whole once, only the requested slices are read", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  const [first, second] = await fill(store, 2);
  assert.equal(await readSlice(platform, store, first!, 3), chunkBytes);
  assert.equal(await readSlice(platform, store, first!, 2), partBytes);
  assert.equal((await readSlice(platform, store, second!, 0)) >= chunkBytes, true);
  assert.equal(await readSlice(platform, store, first!, 0), partBytes);
  assert.equal(await readSlice(platform, store, second!, 1), partBytes);
  await store.close();
  const reopened = await openStore(platform);
  assert.equal(await readSlice(platform, reopened, second!, 2), partBytes);
});

test("the slice hashes that a gateway supplies are stored with one write", async () => {
  const platform = new TracePlatform();
  const store = await openStore(withSlow(platform, logFolder, 20), 4 * MiB);
  const chunks = await fill(store, 12, { isOwn: true });
  const outboardWrites = platform.events.filter(
    (event) => event.type === "write" && event.path === outboardsPath,
  );
  assert.equal(outboardWrites.length, 1);
  await store.close();
  const reopened = await openStore(platform);
  for (const [at, chunk] of chunks.entries()) {
    assert.equal(await readSlice(platform, reopened, chunk, at % 4), partBytes);
  }
});

test("the slice hashes of neighbours in the log do not overlap, whatever their length", async () => {
  for (const lengthBytes of [32 * KiB, 32 * KiB + 512, 48 * KiB + 512, 60 * KiB]) {
    const platform = new TracePlatform();
    const store = await openStore(platform, 4 * MiB);
    const chunks = await fill(store, 12, { isOwn: true, lengthBytes });
    await store.close();
    const reopened = await openStore(platform);
    const last = Math.ceil(lengthBytes / hashSliceBytes) - 1;
    const readBytes = lengthBytes - last * hashSliceBytes;
    for (const chunk of chunks)
      assert.equal(await readSlice(platform, reopened, chunk, last), readBytes);
  }
});

test("a chunk moved by the segment cleaner keeps its slice hashes", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  const chunks = await fill(store, 40);
  const kept = chunks[1]!;
  await readSlice(platform, store, kept, 0);
  for (const chunk of chunks.slice(0, 14)) if (chunk !== kept) store.chunks.drop(chunkKey(chunk));
  store.checkpoint();
  await store.checkpointed();
  const step = await store.upkeep.cleanStep(4 * MiB, 0.5, "awaited");
  await turn();
  assert.equal(step.copiedBytes >= chunkBytes, true);
  assert.equal(await readSlice(platform, store, kept, 1), partBytes);
});

test("closing the store waits for slice hashes that are being moved", async () => {
  const platform = new TracePlatform();
  const turns = 200;
  const store = await openStore(withSlow(platform, outboardsPath, turns));
  const chunks = await fill(store, 40);
  const kept = chunks[1]!;
  await readSlice(platform, store, kept, 0);
  for (let left = 2 * turns; left > 0; left -= 1) await turn();
  for (const chunk of chunks.slice(0, 14)) if (chunk !== kept) store.chunks.drop(chunkKey(chunk));
  store.checkpoint();
  await store.checkpointed();
  await store.upkeep.cleanStep(4 * MiB, 0.5, "awaited");
  await store.close();
  const reopened = await openStore(platform);
  assert.equal(await readSlice(platform, reopened, kept, 1), partBytes);
});

test("damaged, wrong or unreadable slice hashes are computed again", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  const [chunk] = await fill(store, 1);
  await readSlice(platform, store, chunk!, 0);
  const file = await platform.disk.open(outboardsPath);
  const size = await file.sizeBytes();
  for (const fillByte of [0, 0xa5]) {
    await file.write(0, [Buffer.alloc(size, fillByte)]);
    assert.equal(await readSlice(platform, store, chunk!, 1), chunkBytes);
    assert.equal(await readSlice(platform, store, chunk!, 2), partBytes);
  }
  await file.truncate(size - 1);
  assert.equal((await readSlice(platform, store, chunk!, 1)) >= chunkBytes, true);
  for (const kind of ["read", "write"]) {
    platform.fail = (call, path) => (call === kind && path === outboardsPath ? "EIO" : null);
    await readSlice(platform, store, chunk!, 3);
  }
  platform.fail = null;
  await store.close();
  platform.fail = (call, path) => (call === "open" && path === outboardsPath ? "EIO" : null);
  const reopened = await openStore(platform);
  assert.equal(await readSlice(platform, reopened, chunk!, 0), chunkBytes);
  assert.equal(platform.crashed, null);
  await reopened.close();
});

test("slice hashes are not stored on a full file system", async () => {
  const platform = new TracePlatform();
  const store = await openStore(platform);
  const [chunk] = await fill(store, 1);
  platform.fail = (call, path) => (call === "write" && path === outboardsPath ? "ENOSPC" : null);
  assert.equal(await readSlice(platform, store, chunk!, 0), chunkBytes);
  assert.equal(await readSlice(platform, store, chunk!, 1), chunkBytes);
  platform.fail = null;
  assert.equal(await readSlice(platform, store, chunk!, 2), chunkBytes);
  assert.equal(await readSlice(platform, store, chunk!, 3), partBytes);
});

test("a data fragment gives its slices with the chunk's outboard, and parity gives none", async () => {
  const store = await openStore(new TracePlatform());
  const chunk = new Prng(6).fill(Buffer.alloc(chunkBytes));
  const key = chunkKey(chunk);
  const nameOf = (index: number) => fragmentName(key, 4, index);
  for (const [index, bytes] of cutChunk(key, chunk, 4, 5).entries()) {
    await new Promise((resolve) => store.chunks.put(nameOf(index), bytes, origin, resolve));
  }
  const bytes = chunk.subarray(2 * hashSliceBytes, 3 * hashSliceBytes);
  const { slices } = store.chunks;
  assert.deepEqual(await slices.read(nameOf(2), slicesAt(0)), {
    ok: true,
    outboard: outboardOf(chunk),
    bytes,
  });
  assert.equal((await slices.read(nameOf(2), slicesAt(0, 2))).ok, false);
  assert.equal((await slices.read(nameOf(4), slicesAt(0))).ok, false);
  await store.close();
});
