import assert from "node:assert/strict";
import { test } from "node:test";
import { compressChunk } from "../../../brick/chunk/compression.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { StoppedBricks } from "../../../tools/endisk/rescue/stopped-bricks.ts";
import { reportedCounts } from "../engine/code-watch.ts";
import { volumeName } from "../sim-cluster.ts";
import { CodeScene, grainCount } from "../testing/code-scene.ts";
import { stoppedFiles } from "../testing/stopped-files.ts";

/** Compression of cold data, with and without an erasure code. */

const volumeBytes = grainCount * grainBytes;

/** Bytes that shrink to a little more than `share` of their length. */
function textOf(seed: number, lengthBytes = grainBytes, share = 1 / 4): Buffer {
  return Buffer.alloc(lengthBytes, new Prng(seed).fill(Buffer.alloc(lengthBytes * share)));
}

async function withText(options: Parameters<typeof CodeScene.begin>[0] = {}): Promise<CodeScene> {
  const codes = await CodeScene.begin(options);
  for (let at = 0; at < grainCount; at += 1) await codes.put(at * grainBytes, textOf(at));
  return codes;
}

function volumeOf({ cluster }: CodeScene) {
  return cluster.volumeAt(cluster.anyNode()!.number)!;
}

async function checkPart(codes: CodeScene, atBytes: number, lengthBytes: number): Promise<void> {
  const read = await codes.cluster.world.complete(volumeOf(codes).read(atBytes, lengthBytes));
  const wanted = codes.images.get(volumeName)!.subarray(atBytes, atBytes + lengthBytes);
  assert.ok(read.ok && Buffer.concat(read.buffers).equals(wanted), `at byte ${atBytes}`);
}

for (const [dataFragments, timesMax] of [
  [1, 0.52],
  [4, 0.34],
] as const) {
  test(`with k ${dataFragments}, compression frees what the bricks report as saved`, async () => {
    const codes = await withText();
    await codes.protect({ dataFragments, compress: true });
    await codes.swept();
    assert.ok(codes.storedBytes <= timesMax * volumeBytes, `${codes.storedBytes} are stored`);
    const [counts] = reportedCounts(codes.cluster).branches.values();
    assert.deepEqual([counts!.dataBytes, counts!.storedBytes], [volumeBytes, codes.storedBytes]);
    await codes.check();
    for (const atBytes of [0, 20 * KiB, 62 * KiB]) await checkPart(codes, atBytes, 4 * KiB);
  });
}

test("compressed data read right under snapshots, overwrites, repair and other codes", async () => {
  const codes = await withText({ bricks: 6 });
  await codes.snapshot("before");
  await codes.put(grainBytes + 512, textOf(20, 8 * KiB));
  await codes.protect({ dataFragments: 4, compress: true });
  await codes.snapshot("after");
  await codes.write(3 * grainBytes - 1024, 3 * KiB);
  for (let at = 0; at < 9; at += 1) await codes.put((128 + 2 * at) * 2 * KiB, textOf(at, 4 * KiB));
  await codes.check();
  await codes.protect({ dataFragments: 2 });
  codes.cluster.dismiss(6);
  await codes.check();
  await codes.scene.until(() => codes.scene.isDown(6));
  await codes.cluster.submit({ type: "brickFailed", number: 6 });
  await codes.whole();
  await codes.protect({ dataFragments: 1, compress: false });
  assert.ok(codes.namedBytes < volumeBytes, "a change of the code has expanded the data");
  await codes.until(() => codes.storedBytes <= codes.namedBytes);
  await codes.check();
});

test("EXTENDED COPY carries the bytes of compressed chunks", async () => {
  const codes = await withText();
  await codes.protect({ compress: true });
  const source = { uuid: codes.scene.state.volumes[volumeName]!.uuid, offsetBytes: 512 };
  const copying = volumeOf(codes).copyFrom(source, 8 * grainBytes, 2 * grainBytes);
  assert.deepEqual(await codes.cluster.world.complete(copying), { ok: true });
  const image = codes.images.get(volumeName)!;
  image.copy(image, 8 * grainBytes, 512, 512 + 2 * grainBytes);
  await codes.check();
});

test("data that hardly shrink are tried once, and stay as and where they are", async () => {
  const codes = await CodeScene.begin();
  await codes.put(0, textOf(1, grainBytes, 7 / 8));
  const places = () => codes.extents.map(({ key, holders }) => [key.join(), holders.toSorted()]);
  const before = places();
  await codes.protect({ compress: true });
  await codes.protect({ compress: true });
  assert.deepEqual(places(), before);
  const nodes = [...codes.cluster.nodes.values()];
  const triedCount = nodes.reduce((sum, { coder }) => sum + coder.counters.grains, 0);
  assert.equal(triedCount, grainCount);
  const releasedBytes = Math.max(...nodes.map(({ map }) => map.counters.releasedBytes));
  assert.equal(releasedBytes, grainBytes, "only the grain that was overwritten is garbage");
});

test("a host that writes the very bytes of a compressed chunk reads them back", async () => {
  const codes = await CodeScene.begin({ memory: { chunkCacheBytes: 4 * MiB } });
  const text = textOf(1, grainBytes, 5 / 8);
  await codes.put(0, text);
  await codes.protect({ compress: true });
  await checkPart(codes, 0, 4 * KiB);
  // The grain now names one key twice, at the same position.
  const twin = compressChunk(text)!;
  await codes.put(0, twin);
  assert.ok(codes.extents[0]!.key.equals(codes.extents[1]!.key));
  for (const dataFragments of [1, 2] as const) {
    await codes.protect({ dataFragments });
    await checkPart(codes, 0, twin.length);
    await checkPart(codes, twin.length, 4 * KiB);
    await codes.check();
  }
});

test("rescue reads coded and compressed data without one of the bricks", async () => {
  const codes = await withText();
  await codes.write(grainBytes, grainBytes);
  await codes.protect({ dataFragments: 4, compress: true });
  await codes.swept();
  const { world, bricks } = codes.cluster;
  world.crashAll();
  for (const away of bricks) {
    const stopped = bricks
      .filter((brick) => brick !== away)
      .map((brick) => ({ files: stoppedFiles(world.machine(brick).disk, null), identity: null }));
    const opened = await StoppedBricks.open({ log: () => {} }, stopped);
    const volume = opened.volume(opened.volumes[0]!);
    const runs = await Promise.all(volume.lookup(0, grainCount).map((grain) => volume.read(grain)));
    const found = Buffer.concat(runs.flat().map(({ content }) => Buffer.from(content as Buffer)));
    assert.ok(found.equals(codes.images.get(volumeName)!), `without brick ${away}`);
  }
});
