import assert from "node:assert/strict";
import { test } from "node:test";
import { inquiryMessage } from "../../../brick/rpc/message.ts";
import { type BrickNumber, grainBytes } from "../../../brick/sizes.ts";
import { noQuorumText } from "../../../control/health/quorum.ts";
import { encodeReport } from "../../../control/membership/sighting.ts";
import { shortOfCopies } from "../engine/copies.ts";
import { copyDisk, type DiskCopy, isKnownToBeOld, startClone } from "../engine/older-copies.ts";
import { SimCluster } from "../sim-cluster.ts";
import { healthAt } from "../testing/status.ts";

/** Bricks started from an old image of their disk, instead of the original or beside it. */

/** Copies the brick's disk, overwrites "old" with "new", and waits until the copy is stale. */
async function outdatedCopy(cluster: SimCluster, brick: BrickNumber): Promise<DiskCopy> {
  await cluster.disk.writeText(brick, 0, "old", grainBytes);
  const copy = copyDisk(cluster, brick);
  for (let grain = 0; grain < 6; grain += 1)
    await cluster.disk.writeText(brick, grain, `new ${grain}`, grainBytes);
  await cluster.until(() => isKnownToBeOld(cluster, copy));
  return copy;
}

function revert(cluster: SimCluster, copy: DiskCopy): void {
  cluster.crash(copy.brick);
  copy.putOn();
}

const rolledBackOf = (cluster: SimCluster, brick: BrickNumber) =>
  cluster.anyNode()?.control.state().bricks[brick]?.rolledBack;

async function problems(cluster: SimCluster): Promise<string[]> {
  return (await healthAt(cluster)).problems.map(({ code, subject }) => `${code} ${subject}`);
}

const eventKinds = (cluster: SimCluster) =>
  cluster
    .anyNode()!
    .control.events()
    .records.map(({ kind }) => kind);

test("a disk reverted to an image of the same boot is reported, and its data is repaired", async () => {
  const cluster = await SimCluster.start({ healOptions: { queueKeysMax: 2 } });
  revert(cluster, await outdatedCopy(cluster, 3));
  await cluster.boot(3);
  await cluster.until(() => rolledBackOf(cluster, 3) !== undefined);
  assert.ok((await problems(cluster)).includes("older_copy brick 3"));
  await cluster.until(() => rolledBackOf(cluster, 3)!.isRefilled);
  assert.equal(shortOfCopies(cluster), null);
  assert.deepEqual(await problems(cluster), []);
  const told = eventKinds(cluster).filter((kind) => /rolled_back|refilled|log_damaged/.test(kind));
  assert.deepEqual(told, ["brick_rolled_back", "brick_refilled"]);
  // The repaired brick must vote again: with brick 1 down, the quorum needs it.
  cluster.crash(1);
  await cluster.disk.writeText(3, 7, "later");
  assert.equal(await cluster.disk.readText(3, 0), "new 0");
});

test("a reverted disk is still detected after many restarts in isolation", async () => {
  const cluster = await SimCluster.start();
  const copy = await outdatedCopy(cluster, 3);
  const { progress } = cluster.node(3).store.superblock.lineage;
  revert(cluster, copy);
  cluster.isolate(3);
  for (let starts = 0; starts <= progress - copy.progress; starts += 1) {
    await cluster.boot(3);
    cluster.crash(3);
  }
  await cluster.boot(3);
  cluster.heal();
  await cluster.until(() => rolledBackOf(cluster, 3)?.isRefilled === true);
});

test("a reverted brick does not help elect a leader that lacks committed entries", async () => {
  const cluster = await SimCluster.start();
  const leader = cluster.raftLeader;
  const [older, late] = cluster.bricks.filter((brick) => brick !== leader) as [number, number];
  const copy = await outdatedCopy(cluster, older);
  cluster.crash(late);
  await cluster.submit({ type: "setRebalance", mode: "off" });
  cluster.crash(leader);
  revert(cluster, copy);
  await cluster.boot(late, older);
  await cluster.run(10_000);
  assert.throws(() => cluster.raftLeader, /nobody leads/);
  const why = await cluster.world.complete(noQuorumText(cluster.node(late)));
  assert.match(why, new RegExp(`Brick ${older} started from an older copy`));
  await cluster.boot(leader);
  await cluster.until(() => rolledBackOf(cluster, older) !== undefined);
  assert.equal(cluster.state.rebalance, "off");
});

test("a reverted brick does not lead its shard while the other replica is down", async () => {
  const cluster = await SimCluster.start({ bricks: 5, shardCount: 1 });
  await cluster.disk.writeText(5, 0, "first");
  await cluster.run(2000);
  const { primary, members } = cluster.shard();
  const backup = members.find((brick) => brick !== primary)!;
  await cluster.disk.writeText(primary, 0, "old");
  const copy = copyDisk(cluster, primary);
  await cluster.disk.writeText(primary, 0, "new");
  await cluster.until(() => isKnownToBeOld(cluster, copy));
  cluster.crash(backup);
  revert(cluster, copy);
  await cluster.boot(primary);
  await cluster.until(() => cluster.isLeased(primary));
  assert.equal(
    await cluster.answerTo(cluster.disk.askRead(primary, 0), 30_000),
    "fault: unavailable",
  );
  await cluster.boot(backup);
  assert.equal(await cluster.disk.readText(primary, 0), "new");
});

test("after a power cut of all bricks, only the reverted one is flagged as an older copy", async () => {
  const cluster = await SimCluster.start();
  const copy = await outdatedCopy(cluster, 2);
  cluster.disk.askWrite(1, 9, "in flight");
  await cluster.run(1);
  cluster.crash(1, 3);
  revert(cluster, copy);
  await cluster.boot(1, 2, 3);
  await cluster.until(() => rolledBackOf(cluster, 2)?.isRefilled === true);
  assert.deepEqual([rolledBackOf(cluster, 1), rolledBackOf(cluster, 3)], [undefined, undefined]);
  assert.deepEqual(await cluster.disk.readEverywhere(0), new Set(["new 0"]));
});

test("a reverted disk is detected even if the peers' records of that brick are damaged", async () => {
  const cluster = await SimCluster.start();
  const copy = copyDisk(cluster, 3);
  await cluster.reboot(3);
  cluster.crash(1, 2);
  for (const brick of [1, 2])
    cluster.world.machine(brick).disk.file("control/sightings.json")!.flipBit(400);
  revert(cluster, copy);
  await cluster.boot(1, 2, 3);
  await cluster.until(() => rolledBackOf(cluster, 3)?.isRefilled === true);
});

/** Makes brick 3 seem resumed from a VM snapshot: brick 1 reports a later heartbeat of it. */
function pretendResumed(cluster: SimCluster): void {
  const seen = { ...cluster.node(1).guard.saved.get(3)!, beat: 1_000_000 };
  cluster
    .node(1)
    .guard.send(3, inquiryMessage(encodeReport({ own: null, seen, seenAgoMs: 60_000 })));
}

test("a brick resumed from a memory snapshot restarts and is treated as a reverted disk", async () => {
  const cluster = await SimCluster.start();
  await cluster.run(2000);
  pretendResumed(cluster);
  await cluster.until(() => rolledBackOf(cluster, 3)?.isRefilled === true);
});

test("a resumed brick restarts only after its slow disk has recorded the revert", async () => {
  const cluster = await SimCluster.start();
  await cluster.run(2000);
  const { dials } = cluster.world.machine(3).disk;
  dials.slowness = 1000;
  pretendResumed(cluster);
  await cluster.run(1000);
  dials.slowness = 1;
  await cluster.until(() => rolledBackOf(cluster, 3)?.isRefilled === true);
});

test("a clone of a running brick is refused and reported, and the original continues", async () => {
  const cluster = await SimCluster.start();
  await cluster.run(2000);
  const before = cluster.state.bricks[2]!;
  const refusal = await cluster.world.complete(startClone(cluster, copyDisk(cluster, 2)));
  assert.match(refusal ?? "", /^brick 2 is running at 10.0.0.2:3270, and this folder is a copy/);
  await cluster.run(5000);
  assert.deepEqual(await problems(cluster), ["clone_refused brick 2"]);
  assert.deepEqual(cluster.state.bricks[2], before);
});

test("a brick at a new address is admitted only after its old lease has expired", async () => {
  const cluster = await SimCluster.start();
  const brick = cluster.otherThan(cluster.raftLeader);
  const { absences } = cluster.state.bricks[brick]!;
  // Restart the peers, so that none of them knows when the brick was last alive.
  cluster.crash(1, 2, 3);
  await cluster.boot(...cluster.bricks.filter((peer) => peer !== brick));
  cluster.moveAway();
  await cluster.boot(brick);
  await cluster.until(() => cluster.isLeased(brick));
  assert.equal(cluster.state.bricks[brick]!.absences, absences + 1);
});

test("an idle brick rarely writes the on-disk counter that reveals a reverted disk", async () => {
  const cluster = await SimCluster.start();
  await cluster.run(20_000);
  const progress = () => cluster.node(2).store.superblock.lineage.progress;
  const before = progress();
  await cluster.run(20_000);
  assert.ok(progress() - before < 10, `${progress() - before} steps in 20 s`);
});

test("a brick starts even if control/sightings.json has unexpected content", async () => {
  const cluster = await SimCluster.start();
  const { world } = cluster;
  await cluster.until(() => cluster.node(3).guard.saved.size > 0);
  const file = await world.complete(cluster.node(3).platform.disk.open("control/sightings.json"));
  await world.complete(file.truncate(0).then(() => file.write(0, [Buffer.from("null")])));
  cluster.kill(3);
  await cluster.boot(3);
});
