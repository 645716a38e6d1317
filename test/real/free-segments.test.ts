import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { chunkKey } from "../../brick/chunk/key.ts";
import { logFolder, segmentPath } from "../../brick/log/segment-files.ts";
import { openRealPlatform } from "../../brick/platform/linux/platform-io.ts";
import { Prng } from "../../brick/platform/prng.ts";
import { KiB, MiB } from "../../brick/sizes.ts";
import { loadSmallBatches } from "../sim/engine/small-batches.ts";

// So free segments keep 4 MiB, instead of gigabytes.
await loadSmallBatches();
const { Store } = await import("../../brick/store/store.ts");
type OpenStore = Awaited<ReturnType<typeof Store.open>>;

const identity = { clusterId: "00".repeat(16), brick: 1, uuid: "cd".repeat(16) };
const origin = { branch: 1, grain: 2, firstSector: 0, sequence: 3 };
const prng = new Prng(1);
const openFileCount = () => readdirSync("/proc/self/fd").length;

function newFolder(t: TestContext): string {
  const folder = mkdtempSync(join(tmpdir(), "end-store-"));
  t.after(() => rmSync(folder, { recursive: true }));
  return folder;
}

/** Also returns by how many files the start raised the number of open ones, at most. */
async function open(dataFolder: string) {
  const network = { send: () => {}, onMessage: () => {}, setPeers: () => {} };
  const platform = await openRealPlatform({ dataFolder, network, log: () => {} });
  const counts = [openFileCount()];
  const openFile = platform.disk.open.bind(platform.disk);
  platform.disk.open = (...args) => {
    counts.push(openFileCount());
    return openFile(...args);
  };
  const sizes = { capacityBytes: 128 * MiB, segmentBytes: MiB };
  const store = await Store.open(platform, { ...sizes, participants: [], identity });
  return { store, openedCount: Math.max(...counts) - counts[0]! };
}

async function write(store: OpenStore, segmentCount: number): Promise<Buffer[]> {
  const keys: Buffer[] = [];
  while (keys.length < 16 * segmentCount) {
    const bytes = prng.fill(Buffer.alloc(60 * KiB));
    keys.push(chunkKey(bytes));
    await new Promise((resolve) => store.chunks.put(keys.at(-1)!, bytes, origin, resolve));
  }
  return keys;
}

/** Returns how many segments each step has freed. */
async function drop(store: OpenStore, keys: readonly Buffer[]): Promise<number[]> {
  for (const key of keys) store.chunks.drop(key);
  store.checkpoint();
  await store.checkpointed();
  const counts: number[] = [];
  while (counts.at(-1) !== 0) counts.push(await store.upkeep.recycle());
  return counts;
}

async function assertKeepsNewData(store: OpenStore, folder: string, segmentCount: number) {
  const keys = await write(store, segmentCount);
  await store.close();
  const { store: again } = await open(folder);
  assert.deepEqual([again.tornTail, again.damaged], [false, false]);
  for (const key of keys) assert.ok((await again.chunks.read(key)).ok);
  await again.close();
}

test("after a large delete, a start neither searches all free segments nor keeps them open", async (t) => {
  const folder = newFolder(t);
  const { store: first } = await open(folder);
  const stepCounts = await drop(first, await write(first, 80));
  await first.close();
  assert.equal(Math.max(...stepCounts), 4);
  const names = readdirSync(join(folder, logFolder));
  const keptCount = names.filter((name) => statSync(join(folder, logFolder, name)).size > 0).length;
  assert.ok(keptCount >= 4 && keptCount < 16, `${keptCount} segments have their space`);
  const { store, openedCount } = await open(folder);
  await assertKeepsNewData(store, folder, 40);
  assert.ok(openedCount < 40, `${openedCount} files were open`);
});

test("a segment whose file has disappeared is recycled and used again", async (t) => {
  const folder = newFolder(t);
  const { store: first } = await open(folder);
  const keys = await write(first, 3);
  await first.close();
  rmSync(join(folder, segmentPath(1)));
  const { store } = await open(folder);
  await drop(store, keys);
  await assertKeepsNewData(store, folder, 12);
  assert.equal(statSync(join(folder, segmentPath(1))).size, MiB);
});

test("a file that is deleted while it is open gets no new data after its recycling", async (t) => {
  const folder = newFolder(t);
  const { store } = await open(folder);
  const keys = await write(store, 3);
  for (const key of keys) await store.chunks.read(key);
  rmSync(join(folder, segmentPath(1)));
  await drop(store, keys);
  await assertKeepsNewData(store, folder, 12);
});
