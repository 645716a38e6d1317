import assert from "node:assert/strict";
import { test } from "node:test";
import { presentLosses } from "../../../brick/cluster/losses.ts";
import { grainState } from "../../../brick/cluster/snapshot-source.ts";
import { grainBytes, MiB, sectorBytes } from "../../../brick/sizes.ts";
import type { Volume, VolumeDone } from "../../../brick/volume/volume.ts";
import { ReadOnlyVolume } from "../../../tools/endisk/rescue/read-only-volume.ts";
import { sized } from "../../tiers/run-size.ts";
import { volumeName as name, SimCluster } from "../sim-cluster.ts";
import { isWorkOver } from "../testing/busy-host.ts";
import { liveExtents, passEpochs } from "../testing/codes.ts";
import { openStopped } from "../testing/stopped-files.ts";
import { untilIdle } from "../together/work-ends.ts";

/**
 * A mirror marks what its primary has lost with a chunk that no brick has. No reader of the map may
 * take a mark for zeros, and no upkeep may drop it, or wait for its chunk.
 */

const dataBytes = 4 * grainBytes;
/** Offsets and lengths: a whole grain, a part of a large chunk, and a gap between small ones. */
const marks = [
  [0, grainBytes],
  [grainBytes + 3 * sectorBytes, 2 * sectorBytes],
  [2 * grainBytes + 4096, sectorBytes],
] as const;
const markedBytes = marks.reduce((sum, [, lengthBytes]) => sum + lengthBytes, 0);
const sector = [Buffer.alloc(sectorBytes)];

async function startWithMarks(encrypt: boolean): Promise<SimCluster> {
  const memory = { chunkCacheBytes: 0 };
  const cluster = await SimCluster.start({ bricks: 4, shardCount: 1, encrypt, memory });
  const { disk, world } = cluster;
  await disk.write(0, Buffer.alloc(dataBytes, "these data compress well."));
  for (let at = 0; at < grainBytes; at += 4096) await disk.write(2 * grainBytes + at, 4096);
  const { uuid } = disk.record;
  const { volumes } = cluster.node(cluster.state.attachments[uuid]!.brick);
  const found = volumes.attachments.locateOrAttach(uuid);
  assert.ok(found !== null && "gateway" in found);
  for (const [offsetBytes, lengthBytes] of marks)
    assert.ok((await world.complete(found.gateway.markLost(offsetBytes, lengthBytes))).ok);
  return cluster;
}

const readers: Record<string, (volume: Volume, offsetBytes: number) => Promise<VolumeDone>> = {
  READ: (volume, at) => volume.read(at, sectorBytes),
  "COMPARE AND WRITE": (volume, at) => volume.compareAndWrite(at, sector, sector),
  ORWRITE: (volume, at) => volume.orWrite(at, sector),
  "EXTENDED COPY": (volume, offsetBytes) =>
    volume.copyFrom({ uuid: volume.info.uuid, offsetBytes }, MiB, sectorBytes),
};

const codeOf = (result: VolumeDone) => (result.ok ? "good" : result.fault.code);
const lostBytesOf = ({ state }: SimCluster, volume = name) =>
  presentLosses(state, state.volumes[volume]!).reduce((sum, { bytes }) => sum + bytes, 0);

async function assertOnlyMarksAreLost(cluster: SimCluster): Promise<void> {
  const { world } = cluster;
  for (const disk of cluster.disks.values()) {
    const volume = await disk.open();
    for (const [at, [offsetBytes, lengthBytes]] of marks.entries()) {
      const endBytes = offsetBytes + lengthBytes;
      await disk.verifyRange(endBytes, (marks[at + 1]?.[0] ?? dataBytes) - endBytes);
      for (const [command, send] of Object.entries(readers))
        assert.equal(codeOf(await world.complete(send(volume, offsetBytes))), "lost", command);
    }
    // An export skips what GET LBA STATUS calls unmapped.
    const allocation = await world.complete(volume.allocation(0, dataBytes, 8));
    assert.deepEqual(allocation, { ok: true, runs: [{ lengthBytes: dataBytes, mapped: true }] });
    await cluster.until(() => lostBytesOf(cluster, disk.name) === markedBytes);
  }
}

/** Each step finds the cluster as the steps before it have left it. */
const steps: Record<string, (cluster: SimCluster) => Promise<unknown>> = {
  "a loss check while a brick is down": async (cluster) => {
    await cluster.takeDown(4);
    await cluster.submit({ type: "beginLossCheck" });
    await cluster.until(() => lostBytesOf(cluster) === markedBytes, 10_000);
    await cluster.bringBack(4);
  },
  "a pinned copy": (cluster) => cluster.api("POST /v1/volumes/{name}/pin", { name, brick: 4 }),
  "more copies": async (cluster) => {
    await cluster.api("POST /v1/volumes/{name}/pin", { name });
    await cluster.api("POST /v1/volumes/{name}/set", { name, copies: 3 });
  },
  "a code, and compression": async (cluster) => {
    const compress = !cluster.options.encrypt;
    await cluster.api("POST /v1/volumes/{name}/set", { name, code: "2+1", compress, now: true });
    await cluster.poll(() =>
      liveExtents(cluster).some((it) => (compress ? it.compressedSectors : it.dataFragments)),
    );
  },
  "a clone": (cluster) => cluster.clone("clone"),
  "a backup": async ({ state, disk, world, nodes }) => {
    const choice = { snapshot: state.snapshots[0]!.id, volume: disk.record.uuid, older: "" };
    const source = nodes.get(1)!.volumes.openSnapshot(choice)!;
    for (const grain of marks.keys()) {
      assert.deepEqual([...(await world.complete(source.look(grain, 1)))], [grainState.changed]);
      await assert.rejects(world.complete(source.read([grain])), { code: "lost" });
    }
  },
  "the repair of a lost brick": async (cluster) => {
    await cluster.takeDown(4);
    cluster.gone.set(4, 0);
    await cluster.api("POST /v1/bricks/{number}/remove", { number: 4, lost: true });
    await cluster.until(() => !cluster.state.bricks[4]?.moving);
  },
  "garbage collection": (cluster) => passEpochs(cluster, 3),
  "a time without hosts": (cluster) => untilIdle([cluster]),
};

test("marks stay lost data, and all work ends", async () => {
  for (const encrypt of sized({ gate: [false], release: [false, true] })) {
    const cluster = await startWithMarks(encrypt);
    for (const [title, step] of Object.entries(steps)) {
      try {
        await step(cluster);
        await cluster.poll(() => isWorkOver(cluster));
        await assertOnlyMarksAreLost(cluster);
      } catch (cause) {
        throw new Error(`${title}${encrypt ? ", with encryption" : ""}`, { cause });
      }
    }
  }
});

test("a rescue reports marks, and knows an encrypted volume that begins with one", async () => {
  const cluster = await startWithMarks(true);
  const { keyDomain } = cluster.disk.record;
  cluster.kill(...cluster.bricks);
  for (const missing of [null, "raft/"]) {
    const stopped = await openStopped(cluster, cluster.bricks, missing);
    assert.equal(stopped.volumes[0]!.keyDomain, keyDomain);
    const volume = stopped.volume(stopped.volumes[0]!);
    const lost = volume.lookup(0, 4).flatMap((it) => volume.look(it).filter(({ loss }) => loss));
    assert.deepEqual(
      lost.map(({ sectorCount }) => sectorCount * sectorBytes),
      marks.map(([, lengthBytes]) => lengthBytes),
    );
    assert.equal(codeOf(await new ReadOnlyVolume(volume).read(0, sectorBytes)), "lost");
  }
});
