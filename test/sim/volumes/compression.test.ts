import assert from "node:assert/strict";
import { test } from "node:test";
import { compressChunk } from "../../../brick/chunk/compression.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { reportedCounts } from "../engine/code-watch.ts";
import { type SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import {
  askToProtect,
  dataBytes,
  grainCount,
  liveExtents,
  namedBytes,
  protect,
  startForCodes,
  untilSwept,
  untilWhole,
  verifyAll,
} from "../testing/codes.ts";
import { openStopped } from "../testing/stopped-files.ts";

/** Compression of cold data, with and without an erasure code. */

/** Bytes that shrink to a little more than `share` of their length. */
function textOf(seed: number, lengthBytes = grainBytes, share = 1 / 4): Buffer {
  return Buffer.alloc(lengthBytes, new Prng(seed).fill(Buffer.alloc(lengthBytes * share)));
}

async function withText(options: SimClusterOptions = {}): Promise<SimCluster> {
  const cluster = await startForCodes(options);
  for (let at = 0; at < grainCount; at += 1) await cluster.disk.write(at * grainBytes, textOf(at));
  return cluster;
}

for (const [dataFragments, timesMax] of [
  [1, 0.52],
  [4, 0.34],
] as const) {
  test(`with k ${dataFragments}, compression frees what the bricks report as saved`, async () => {
    const cluster = await withText();
    await protect(cluster, { dataFragments, compress: true });
    await untilSwept(cluster);
    assert.ok(cluster.storedBytes <= timesMax * dataBytes, `${cluster.storedBytes} are stored`);
    const [counts] = reportedCounts(cluster).branches.values();
    assert.deepEqual([counts!.dataBytes, counts!.storedBytes], [dataBytes, cluster.storedBytes]);
    await verifyAll(cluster);
    for (const atBytes of [0, 20 * KiB, 62 * KiB]) await cluster.disk.verifyRange(atBytes, 4 * KiB);
  });
}

test("a volume with more copies than there are bricks is compressed all the same", async () => {
  const cluster = await withText({ bricks: 2 });
  await askToProtect(cluster, { copies: 3, compress: true });
  await cluster.poll(() => namedBytes(cluster) < dataBytes);
  await cluster.join();
  await untilWhole(cluster);
  await verifyAll(cluster);
});

test("compressed data read right under snapshots, overwrites, repair and other codes", async () => {
  const cluster = await withText({ bricks: 6 });
  await cluster.clone("before");
  await cluster.disk.write(grainBytes + 512, textOf(20, 8 * KiB));
  await protect(cluster, { dataFragments: 4, compress: true });
  await cluster.clone("after");
  await cluster.disk.write(3 * grainBytes - 1024, 3 * KiB);
  for (let at = 0; at < 9; at += 1)
    await cluster.disk.write((128 + 2 * at) * 2 * KiB, textOf(at, 4 * KiB));
  await verifyAll(cluster);
  await protect(cluster, { dataFragments: 2 });
  cluster.dismiss(6);
  await verifyAll(cluster);
  await cluster.until(() => cluster.isDown(6));
  await cluster.submit({ type: "brickFailed", number: 6 });
  await untilWhole(cluster);
  await protect(cluster, { dataFragments: 1, compress: false });
  assert.ok(namedBytes(cluster) < dataBytes, "a change of the code has expanded the data");
  await cluster.poll(() => cluster.storedBytes <= namedBytes(cluster));
  await verifyAll(cluster);
});

test("EXTENDED COPY carries the bytes of compressed chunks", async () => {
  const cluster = await withText();
  await protect(cluster, { compress: true });
  const source = { uuid: cluster.state.volumes[volumeName]!.uuid, offsetBytes: 512 };
  const copying = (await cluster.disk.open()).copyFrom(source, 8 * grainBytes, 2 * grainBytes);
  assert.deepEqual(await cluster.world.complete(copying), { ok: true });
  cluster.disk.remember(8 * grainBytes, cluster.disk.expected(source.offsetBytes, 2 * grainBytes));
  await verifyAll(cluster);
});

test("data that hardly shrink are tried once, and stay as and where they are", async () => {
  const cluster = await startForCodes();
  await cluster.disk.write(0, textOf(1, grainBytes, 7 / 8));
  const places = () =>
    liveExtents(cluster).map(({ key, holders }) => [key.join(), holders.toSorted()]);
  const before = places();
  await protect(cluster, { compress: true });
  await protect(cluster, { compress: true });
  assert.deepEqual(places(), before);
  const nodes = [...cluster.nodes.values()];
  const triedCount = nodes.reduce((sum, { coder }) => sum + coder.counters.grains, 0);
  assert.equal(triedCount, grainCount);
  const garbageBytes = Math.max(
    ...nodes.map(({ store: { counters } }) => counters.releasedBytes + counters.unreleasedBytes),
  );
  assert.equal(garbageBytes, grainBytes, "only the grain that was overwritten is garbage");
});

test("a host that writes the very bytes of a compressed chunk reads them back", async () => {
  const cluster = await startForCodes({ memory: { chunkCacheBytes: 4 * MiB } });
  const text = textOf(1, grainBytes, 5 / 8);
  await cluster.disk.write(0, text);
  await protect(cluster, { compress: true });
  await cluster.disk.verifyRange(0, 4 * KiB);
  // The grain now names one key twice, at the same position.
  const twin = compressChunk(text)!;
  await cluster.disk.write(0, twin);
  assert.ok(liveExtents(cluster)[0]!.key.equals(liveExtents(cluster)[1]!.key));
  await cluster.disk.verifyRange(0, 4 * KiB);
  for (const dataFragments of [1, 2] as const) {
    await protect(cluster, { dataFragments });
    await cluster.disk.verifyRange(0, twin.length);
    await cluster.disk.verifyRange(twin.length, 4 * KiB);
    await verifyAll(cluster);
  }
});

test("rescue reads coded and compressed data without one of the bricks", async () => {
  const cluster = await withText();
  await cluster.disk.write(grainBytes, grainBytes);
  await protect(cluster, { dataFragments: 4, compress: true });
  await untilSwept(cluster);
  const { world, bricks } = cluster;
  world.crashAll();
  for (const away of bricks) {
    const opened = await openStopped(
      cluster,
      bricks.filter((brick) => brick !== away),
    );
    const volume = opened.volume(opened.volumes[0]!);
    const runs = await Promise.all(volume.lookup(0, grainCount).map((grain) => volume.read(grain)));
    const found = Buffer.concat(runs.flat().map(({ content }) => Buffer.from(content as Buffer)));
    assert.ok(found.equals(cluster.disk.expected(0, dataBytes)), `without brick ${away}`);
  }
});
