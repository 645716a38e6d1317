import assert from "node:assert/strict";
import { test } from "node:test";
import { grainState } from "../../../brick/cluster/snapshot-source.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB, sectorBytes, sectorsPerGrain } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { type SimCluster, volumeName } from "../sim-cluster.ts";
import { startSmall } from "../testing/filling-host.ts";

/** What compaction takes and what it leaves, on a volume that was written in large blocks. */

const grainCount = 16;
const blocksPerGrain = 16;
const compacted = (cluster: SimCluster) =>
  cluster.sum(({ compactor }) => compactor.counters.grains);
const debtOf = (cluster: SimCluster) => cluster.sum(({ compactor }) => compactor.totals.debtBytes);
const storedBytes = (cluster: SimCluster) => cluster.sum(({ store }) => store.space().chunkBytes);

async function startFilled(grains = grainCount, compactAfterMs = 4000) {
  const options = { capacityBytes: 96 * MiB, shardCount: 1, timing: { gcEveryMs: 1000 } };
  const { cluster, host } = await startSmall({ ...options, rewriteOptions: { compactAfterMs } });
  await host.append(grains * blocksPerGrain);
  const overwrite = async (count: number, firstGrain = 0) => {
    for (let grain = firstGrain; grain < grains; grain += 1) {
      assert.equal(
        await host.complete(host.write({ first: grain * blocksPerGrain, count })),
        "good",
      );
    }
  };
  return { cluster, host, overwrite };
}

releaseTest(
  "debt is paid down to its budget at once, without a round of marks, and then work ends",
  async () => {
    const { cluster, host, overwrite } = await startFilled(768, 3_600_000);
    await cluster.run(5000);
    const { gcEpoch } = cluster.state;
    await overwrite(8);
    await cluster.run(3000);
    const budgetBytes = (3 * 96 * MiB) / 8;
    assert.ok(
      debtOf(cluster) <= budgetBytes && debtOf(cluster) > budgetBytes / 2,
      `${debtOf(cluster)}`,
    );
    const extraBytes = storedBytes(cluster) - 2 * 768 * grainBytes;
    assert.ok(
      Math.abs(extraBytes / debtOf(cluster) - 1) < 0.01,
      "the debt is right but for headers",
    );
    const work = () => [compacted(cluster), cluster.sum(({ walk }) => walk.recordCount)];
    const before = work();
    await cluster.run(10_000);
    assert.deepEqual([work(), cluster.state.gcEpoch], [before, gcEpoch]);
    await host.verify();
  },
);

test("within the budget, grains are compacted only once they are cold", async () => {
  const { cluster, overwrite } = await startFilled();
  for (let round = 0; round < 6; round += 1) {
    await overwrite(1, round === 0 ? 0 : 1);
    await cluster.run(3000);
  }
  assert.equal(compacted(cluster), 1, "only the first grain was left alone");
  await cluster.until(() => debtOf(cluster) === 0, 4000);
  assert.equal(compacted(cluster), grainCount);
});

test("a reboot makes compaction copy none of that brick's chunks", async () => {
  const { cluster, host, overwrite } = await startFilled();
  await overwrite(1);
  const { primary, members } = cluster.shard();
  const holder = members.find((brick) => brick !== primary)!;
  await cluster.takeDown(holder);
  await cluster.run(15_000);
  assert.equal(compacted(cluster), 0);
  await cluster.bringBack(holder);
  await cluster.until(() => storedBytes(cluster) === 2 * grainCount * grainBytes);
  assert.equal(cluster.copiedBytes, 0);
  await host.verify();
});

test("chunks that a copy shares are no debt until its source is gone", async () => {
  const { cluster, host, overwrite } = await startFilled();
  const uuid = "c0".repeat(16);
  await cluster.addVolume("source", uuid);
  await cluster.until(() => cluster.volumeAt(1, "source") !== undefined);
  // There and back again, so that the volume's own extents are copies.
  for (const [to, from] of [
    ["source", cluster.state.volumes[volumeName]!.uuid],
    [volumeName, uuid],
  ] as const) {
    const copied = cluster.volumeAt(1, to)!.copyFrom({ uuid: from, offsetBytes: 0 }, 0, MiB);
    assert.ok((await host.complete(copied)).ok);
  }
  await overwrite(2);
  await cluster.run(15_000);
  assert.deepEqual([compacted(cluster), debtOf(cluster)], [0, 0]);
  await cluster.destroyVolume("source");
  await cluster.until(() => compacted(cluster) === grainCount);
  await host.verify();
});

test("a chunk of an origin goes once the volume has covered it, though nothing else moves", async () => {
  const { cluster, host, overwrite } = await startFilled();
  await overwrite(blocksPerGrain / 2);
  for (let grain = 0; grain < grainCount; grain += 1) {
    const half = { first: (grain + 0.5) * blocksPerGrain, count: blocksPerGrain / 2 };
    assert.equal(await host.complete(host.write(half)), "good");
  }
  await cluster.snapshot("before");
  const to = { name: volumeName, snapshot: "before", force: true };
  const { undo } = await cluster.api("POST /v1/volumes/{name}/rollback", to);
  for (const name of ["before", undo!])
    await cluster.api("POST /v1/snapshots/{name}/delete", { name });
  await overwrite(blocksPerGrain / 2);
  assert.equal(compacted(cluster), 0);
  await cluster.until(() => storedBytes(cluster) === 2 * grainCount * grainBytes);
  await host.verify();
});

test("backups and mirrors find no change in compacted grains", async () => {
  const { cluster, host, overwrite } = await startFilled();
  await overwrite(1);
  await cluster.snapshot("a");
  assert.equal(compacted(cluster), 0);
  await cluster.until(() => compacted(cluster) === grainCount);
  // The records of a run without any write would not be compared at all.
  await host.append(blocksPerGrain);
  await cluster.snapshot("b");
  await cluster.run(100);
  const [older, snapshot] = cluster.state.snapshots.map(({ id }) => id);
  const volume = cluster.state.volumes[volumeName]!.uuid;
  const reader = cluster
    .node(1)
    .volumes.openSnapshot({ snapshot: snapshot!, volume, older: older! })!;
  const states = await cluster.world.complete(reader.look(0, grainCount));
  assert.deepEqual(new Set(states), new Set([grainState.same]));
});

for (const step of [
  "chunkShared",
  "chunkMake",
  "chunkGet",
  "mapReplica",
  "chunkRelease",
] as const) {
  test(`a power cut at a compaction's ${step} loses neither data nor space`, async () => {
    const { cluster, host, overwrite } = await startFilled();
    await overwrite(2);
    await cluster.run(1000);
    let isReached = false;
    cluster.world.network.filter = (_from, _to, { type }) => {
      isReached ||= type === messageType[step];
      return true;
    };
    await cluster.until(() => isReached);
    await cluster.reboot(...cluster.bricks);
    await cluster.until(() => storedBytes(cluster) === 2 * grainCount * grainBytes);
    await host.verify();
  });
}

releaseTest("copies of a chunk that many grains share stay out of the reserve", async () => {
  const { cluster, host } = await startSmall();
  const other = await (await cluster.volume("other", { sizeBytes: 64 * MiB })).open(1);
  const offsets = Array.from({ length: 512 }, (_, grain) => grain * grainBytes);
  const same = new Prng(1).fill(Buffer.alloc(grainBytes));
  for (const at of offsets) assert.ok((await host.complete(other.write(at, [same]))).ok);
  await host.overfill();
  const stores = [...cluster.nodes.values()].map(({ store }) => store);
  const filledBytes = stores.map((store) => store.space().usedBytes);
  // Each grain keeps less than a third of the chunk, and no two keep the same sectors.
  for (const [grain, at] of offsets.entries()) {
    const [first, hole] = [1 + (grain % 64), 1 + Math.floor(grain / 64)];
    for (const [from, to] of [
      [0, first],
      [first + hole, first + hole + 1],
      [first + 43, sectorsPerGrain],
    ] as const) {
      const unmapping = other.unmap(at + from * sectorBytes, (to - from) * sectorBytes);
      assert.ok((await host.complete(unmapping)).ok);
    }
  }
  await cluster.run(10_000);
  for (const [at, store] of stores.entries()) {
    // The host itself may have filled a brick beyond the limit, before others heard of that.
    const bytesMax = Math.max(store.gauge.limits().newBytes, filledBytes[at]!);
    assert.ok(store.space().usedBytes <= bytesMax, `brick ${at + 1} has grown into its reserve`);
  }
  await host.overwrite(16 * blocksPerGrain, blocksPerGrain);
  await host.verify();
});
