import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkPassedPutsMessage } from "../../../brick/chunk/passed-puts-messages.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { missingOnPin, shortOfCopies } from "../engine/copies.ts";
import { KnownDisk } from "../engine/known-disk.ts";
import { badCopies } from "../engine/listed-copies.ts";
import { MirrorScene } from "../mirrors/testing/mirror-scene.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { liveExtents, protect } from "../testing/codes.ts";

/**
 * Each kind of volume takes each shortcut of the write path, over old data. The power of all bricks
 * fails at the last answer.
 */

const grainCount = 8;
const dataBytes = grainCount * grainBytes;
const blockBytes = 4 * KiB;
/** Three copies make a chain, and slow flushes bring rounds and lone writes. */
const usual = {
  bricks: 4,
  copies: 3,
  shardCount: 1,
  capacityBytes: 256 * MiB,
  disk: { syncMs: [4, 4] },
  memory: { chunkCacheBytes: 0 },
} as const;

interface Scene {
  readonly cluster: SimCluster;
  readonly disk: KnownDisk;
  /** What this kind of volume promises besides. It is checked after the power cut. */
  check?(): Promise<void> | void;
}

async function start(options: SimClusterOptions = {}): Promise<Scene> {
  const cluster = await SimCluster.start({ ...usual, ...options });
  const text = new Prng(1).fill(Buffer.alloc(5 * KiB));
  await cluster.disk.write(0, Buffer.alloc(dataBytes, text));
  return { cluster, disk: cluster.disk };
}

const volumes: Record<string, () => Promise<Scene>> = {
  "an encrypted": () => start({ encrypt: true }),
  async "a compressed"() {
    const scene = await start();
    await protect(scene.cluster, { compress: true });
    assert.ok(liveExtents(scene.cluster).every(({ compressedSectors }) => compressedSectors));
    return scene;
  },
  async "a coded"() {
    const scene = await start();
    await protect(scene.cluster, { dataFragments: 2 });
    assert.ok(liveExtents(scene.cluster).every(({ dataFragments }) => dataFragments));
    return scene;
  },
  async "a pinned"() {
    const { cluster, disk } = await start();
    const brick = cluster.otherThan(...cluster.shard().members);
    await cluster.api("POST /v1/volumes/{name}/pin", { name: volumeName, brick });
    await cluster.poll(() => missingOnPin(cluster) === null);
    await cluster.settled();
    return { cluster, disk, check: () => assert.equal(missingOnPin(cluster), null) };
  },
  async "a mirrored"() {
    const scene = await MirrorScene.begin("local-sync", {}, { ...usual, bricks: 3 });
    const { bern, oslo } = scene;
    const disk = new KnownDisk(bern.cluster, "data");
    await disk.write(0, dataBytes);
    const check = async () => {
      await scene.untilInSync();
      const grains = Array.from({ length: grainCount }, (_, grain) => grain);
      const theirs = await oslo.readSnapshot(await scene.snapshot(oslo), "data", grains);
      assert.ok(theirs.equals(disk.expected(0, dataBytes)));
    };
    return { cluster: bern.cluster, disk, check };
  },
};

/** Each writes, and returns how often the gateway has taken the shortcut. */
const paths: Record<string, (scene: Scene, through: BrickNumber) => Promise<number>> = {
  async "lone writes"({ cluster, disk }, through) {
    const { stats } = cluster.node(through).volumes;
    const before = stats.piecesInlineLarge;
    await disk.write(0, grainBytes, { through });
    // The cut finds that chunk in its slot, and the next ones in the log.
    await cluster.run(1500);
    await disk.write(grainBytes + 512, grainBytes, { through });
    await disk.write(3 * grainBytes, grainBytes, { through });
    return stats.piecesInlineLarge - before;
  },
  async rounds({ cluster, disk }, through) {
    const { stats } = cluster.node(through).volumes;
    const before = stats.writeRounds;
    const volume = await disk.open(through);
    const prng = new Prng(cluster.options.seed);
    const host = async (_: unknown, grain: number) => {
      for (let block = 1; block < 8; block += 1) {
        const offsetBytes = grain * grainBytes + block * blockBytes;
        const data = prng.fill(Buffer.alloc(blockBytes));
        disk.remember(offsetBytes, data);
        assert.ok((await volume.write(offsetBytes, [data])).ok);
      }
    };
    await cluster.world.complete(Promise.all(Array.from({ length: grainCount }, host)));
    return stats.writeRounds - before;
  },
  async "passed-on copies"({ cluster, disk }, through) {
    let count = 0;
    cluster.world.network.filter = (from, _to, { type, reply }) => {
      if (type === chunkPassedPutsMessage.type && !reply && from !== through) count += 1;
      return true;
    };
    await disk.write(4 * grainBytes + 512, 3 * grainBytes, { through });
    return count;
  },
};

/** Moves the volume to its shard's primary, and lets that brick's log time enough flushes. */
async function serveAtPrimary({ cluster, disk }: Scene): Promise<BrickNumber> {
  const through = disk.primary;
  await disk.writeText(through, grainCount, "attaches the volume");
  assert.ok((await cluster.world.complete((await disk.open(through)).moveTo(through))).ok);
  await cluster.run(2000);
  await cluster.settled();
  for (let at = 0; at < 60; at += 1) await disk.writeText(through, grainCount, `${at}`);
  return through;
}

for (const [kind, begin] of Object.entries(volumes)) {
  test(`${kind} volume keeps ${Object.keys(paths).join(", ")} in a power cut`, async () => {
    const scene = await begin();
    const { cluster, disk } = scene;
    for (const [name, write] of Object.entries(paths)) {
      assert.ok((await write(scene, await serveAtPrimary(scene))) > 0, `there were no ${name}`);
      const { copiedBytes } = cluster;
      await cluster.reboot(...cluster.bricks);
      await disk.verify({ retry: true });
      for (let grain = 0; grain < grainCount; grain += 1)
        await disk.verifyRange(grain * grainBytes + blockBytes, blockBytes);
      assert.deepEqual([badCopies(cluster), shortOfCopies(cluster)], [[], null], name);
      await scene.check?.();
      assert.equal(cluster.copiedBytes, copiedBytes, name);
    }
  });
}
