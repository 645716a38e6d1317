import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeRecoveryPoints } from "../../../brick/cluster/recovery-points.ts";
import { hostsShare } from "../../../brick/cluster/space/brick-space.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import type { StoreSpace } from "../../../brick/store/space/space.ts";
import { shortOfCopies } from "../engine/copies.ts";
import { MirrorScene, small } from "../mirrors/testing/mirror-scene.ts";
import { volumeName as name, SimCluster, type SimClusterOptions } from "../sim-cluster.ts";
import { protect } from "../testing/codes.ts";
import { statusAt } from "../testing/status.ts";
import { backupRecord, TestBackup } from "../testing/test-backup.ts";

/** Background work of every kind leaves the last tenth of each brick to hosts. */

const sizes = { capacityBytes: 32 * MiB, segmentBytes: MiB / 2, shardCount: 2 };
/** Work knows a brick's space only from its last report, and these bricks fill in a second. */
const leftShareMin = hostsShare / 2;

/** Starts a cluster whose first volume takes this share of the space for data. */
async function startFilled(share: number, options: SimClusterOptions = {}) {
  const cluster = await SimCluster.start({ ...sizes, ...options });
  const freeBytes = cluster.sum(({ store }) => store.space().freeBytes);
  const copies = Math.min(2, cluster.bricks.length);
  await cluster.disk.fill(Math.floor((share * freeBytes) / copies / grainBytes));
  return cluster;
}

async function lose(cluster: SimCluster, number: number): Promise<void> {
  await cluster.takeDown(number);
  await cluster.api("POST /v1/bricks/{number}/remove", { number, lost: true });
}

function freeShares({ nodes }: SimCluster): Map<number, number> {
  const shareOf = ({ freeBytes, capacityBytes }: StoreSpace) => freeBytes / capacityBytes;
  return new Map([...nodes].map(([brick, { store }]) => [brick, shareOf(store.space())]));
}

async function statusText(cluster: SimCluster): Promise<string> {
  const { jobs, health } = await statusAt(cluster);
  return JSON.stringify([jobs, health.problems]);
}

const copiesDoNotFit = /[\d.]+[KM]iB of (further )?copies do not fit.*add a brick/;

const plainGrains = (28 * MiB) / grainBytes;

async function startCoded(share: number, bricks: number) {
  const cluster = await startFilled(share, { bricks });
  await protect(cluster, { dataFragments: 2 });
  await cluster.volume("plain", { filledGrains: plainGrains });
  return cluster;
}

/** The grains lie apart, so that the fetches in flight are small for these bricks. */
function sparseBackup(): TestBackup {
  const prng = new Prng(1);
  const backup = new TestBackup(prng, 1024 * MiB, 0, 0);
  for (let at = 0; at < 256; at += 1) {
    backup.grains.set(64 * at, prng.fill(Buffer.alloc(grainBytes)));
  }
  backup.requestMs = () => 1000;
  return backup;
}

interface Work {
  /** By default, three bricks are 70 % full. */
  start?(): Promise<SimCluster>;
  /** Begins more of the work than fits. The API would refuse most of it. */
  begin(cluster: SimCluster): Promise<unknown>;
  /** What status says once the work has stopped. By default, that copies do not fit. */
  readonly says?: RegExp;
}

const works: Record<string, Work> = {
  "a rebuild": { begin: (cluster) => lose(cluster, 3) },
  "a rebuild of fragments": {
    start: () => startCoded(0.2, 4),
    begin: (cluster) => lose(cluster, 4),
  },
  "a drain": { begin: (cluster) => cluster.submit({ type: "drainBrick", number: 3, drain: true }) },
  "the second copy on a small new brick": {
    start: () => startFilled(0.7, { bricks: 1, capacitiesBytes: [64 * MiB] }),
    begin: (cluster) => cluster.join(),
  },
  "a third copy": {
    begin: (cluster) => cluster.submit({ type: "protectVolume", name, copies: 3 }),
  },
  "a pinned copy": {
    begin: (cluster) => cluster.submit({ type: "pinVolume", name, brick: 3 }),
    says: /left to hosts: free some space on brick 3/,
  },
  "the way back from a code": {
    start: () => startCoded(0.1, 3),
    begin: (cluster) =>
      cluster.submit({ type: "protectVolume", name, dataFragments: 1, copies: 3 }),
    says: /left to hosts.*add a brick/,
  },
  "a restore": {
    start: () => startFilled(0.7, { backups: sparseBackup().openAt, volumeBytes: 1024 * MiB }),
    begin: (cluster) => cluster.addVolume("restored", "d".repeat(32), false, backupRecord),
    says: /it needs up to [\d.]+[MG]iB more.*add a brick/,
  },
};

for (const [what, work] of Object.entries(works)) {
  test(`${what} leaves hosts their space, and status says what it needs`, async () => {
    const { start = () => startFilled(0.7), begin, says = copiesDoNotFit } = work;
    const cluster = await start();
    await cluster.run(2000);
    const before = freeShares(cluster);
    await begin(cluster);
    for (let count = 0; !says.test(await statusText(cluster)); count += 1) {
      assert.ok(count < 60, await statusText(cluster));
      await cluster.run(1000);
    }
    await cluster.run(3000);
    for (const [brick, share] of freeShares(cluster)) {
      const shareMin = Math.min(leftShareMin, before.get(brick) ?? 1);
      assert.ok(
        share >= shareMin,
        `brick ${brick} has ${share} free, and had ${before.get(brick)}`,
      );
    }
    await cluster.disk.write(128 * MiB, MiB / 2);
    await cluster.disk.write(0, MiB / 2);
  });
}

test("a resync leaves the secondary's hosts their space, and ends once there is more", async () => {
  const scene = await MirrorScene.prepare({ ...small, oslo: sizes });
  const { bern, oslo, sites } = scene;
  await scene.create("async", { bytesPerSecondMax: MiB });
  await scene.untilInSync();
  await oslo.createVolume("own");
  await oslo.write("own", 0, sites.prng.fill(Buffer.alloc(8 * MiB)));
  await oslo.write("own", 8 * MiB, sites.prng.fill(Buffer.alloc(8 * MiB)));
  for (const at of [0, 6])
    await bern.write("data", at * MiB, sites.prng.fill(Buffer.alloc(6 * MiB)));
  await scene.until(() => /left to hosts.*add a brick/.test(scene.report(bern)!.fault));
  await sites.run(10_000);
  assert.ok(freeShares(oslo.cluster).get(1)! > leftShareMin);
  await oslo.write("own", 16 * MiB, sites.prng.fill(Buffer.alloc(MiB)));
  await oslo.unmap("own", 0, 16 * MiB);
  await scene.untilInSync(bern, 400_000);
});

test("a rebuild that does not fit destroys no history, and ends on a new brick", async () => {
  const cluster = await startFilled(0.66);
  await cluster.volume("old", { filledGrains: 4 });
  await cluster.api("POST /v1/volumes/{name}/delete", { name: "old" });
  await cluster.api("POST /v1/volumes/{name}/journal", { name, windowSeconds: 3600 });
  for (let count = 0; count < 3; count += 1) {
    await cluster.disk.write(0, grainBytes);
    await cluster.run(11_000);
  }
  const points = () =>
    decodeRecoveryPoints(
      cluster.state.journals[cluster.disk.record.uuid]!.lines[0]!.recoveryPoints,
    );
  const [pointsBefore, { deleted }] = [points(), cluster.state];
  assert.ok(pointsBefore.length > 1);
  await lose(cluster, 3);
  await cluster.poll(async () => copiesDoNotFit.test(await statusText(cluster)));
  await cluster.run(10_000);
  assert.deepEqual(points().slice(0, pointsBefore.length), pointsBefore);
  assert.deepEqual(cluster.state.deleted, deleted);
  await cluster.join();
  await cluster.poll(() => !cluster.state.bricks[3]!.moving, 120_000);
  assert.equal(shortOfCopies(cluster), null);
  await cluster.disk.verify();
});

test("a brick that was down gets the copies that it missed, also in its last tenth", async () => {
  const cluster = await startFilled(0.85, { bricks: 2 });
  await cluster.join({ witness: true });
  await cluster.until(() => cluster.areVotesSettled());
  await cluster.takeDown(2);
  await cluster.disk.write(128 * MiB, 3 * MiB);
  await cluster.bringBack(2);
  await cluster.poll(() => shortOfCopies(cluster) === null);
  assert.ok(freeShares(cluster).get(2)! < leftShareMin);
});
