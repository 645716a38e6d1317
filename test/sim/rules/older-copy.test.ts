import assert from "node:assert/strict";
import { test } from "node:test";
import { inquiryMessage } from "../../../brick/rpc/message.ts";
import { type BrickNumber, grainBytes } from "../../../brick/sizes.ts";
import { noQuorumText } from "../../../control/health/quorum.ts";
import { encodeReport } from "../../../control/membership/sighting.ts";
import { shortOfCopies } from "../engine/copies.ts";
import { copyDisk, type DiskCopy, isKnownToBeOld, startClone } from "../engine/older-copies.ts";
import { apiAt } from "../testing/sim-api.ts";
import { ClusterScene } from "./testing/cluster-scene.ts";

/** Bricks started from an old image of their disk, instead of the original or beside it. */

/** Copies the brick's disk, overwrites "old" with "new", and waits until the copy is stale. */
async function outdatedCopy(scene: ClusterScene, brick: BrickNumber): Promise<DiskCopy> {
  await scene.write(brick, 0, "old", grainBytes);
  const copy = copyDisk(scene.cluster, brick);
  for (let grain = 0; grain < 6; grain += 1)
    await scene.write(brick, grain, `new ${grain}`, grainBytes);
  await scene.until(() => isKnownToBeOld(scene.cluster, copy));
  return copy;
}

function revert(scene: ClusterScene, copy: DiskCopy): void {
  scene.cluster.crash(copy.brick);
  copy.putOn();
}

const rolledBackOf = (scene: ClusterScene, brick: BrickNumber) =>
  scene.cluster.anyNode()?.control.state().bricks[brick]?.rolledBack;

async function problems(scene: ClusterScene): Promise<string[]> {
  const status = await scene.cluster.world.complete(
    apiAt(scene.cluster.anyNode()!)("GET /v1/status"),
  );
  assert.ok(status.ok);
  return status.value.health.problems.map(({ code, subject }) => `${code} ${subject}`);
}

const eventKinds = (scene: ClusterScene) =>
  scene.cluster
    .anyNode()!
    .control.events()
    .records.map(({ kind }) => kind);

test("a disk reverted to an image of the same boot is reported, and its data is repaired", async () => {
  const scene = await ClusterScene.begin({ healOptions: { queueKeysMax: 2 } });
  revert(scene, await outdatedCopy(scene, 3));
  await scene.start(3);
  await scene.until(() => rolledBackOf(scene, 3) !== undefined);
  assert.ok((await problems(scene)).includes("older_copy brick 3"));
  await scene.until(() => rolledBackOf(scene, 3)!.isRefilled);
  assert.equal(shortOfCopies(scene.cluster), null);
  assert.deepEqual(await problems(scene), []);
  const told = eventKinds(scene).filter((kind) => /rolled_back|refilled|log_damaged/.test(kind));
  assert.deepEqual(told, ["brick_rolled_back", "brick_refilled"]);
  // The repaired brick must vote again: with brick 1 down, the quorum needs it.
  scene.crash(1);
  await scene.write(3, 7, "later");
  assert.equal(await scene.read(3, 0), "new 0");
});

test("a reverted disk is still detected after many restarts in isolation", async () => {
  const scene = await ClusterScene.begin();
  const copy = await outdatedCopy(scene, 3);
  const { progress } = scene.node(3).store.superblock.lineage;
  revert(scene, copy);
  scene.isolate(3);
  for (let starts = 0; starts <= progress - copy.progress; starts += 1) {
    await scene.start(3);
    scene.crash(3);
  }
  await scene.start(3);
  scene.heal();
  await scene.until(() => rolledBackOf(scene, 3)?.isRefilled === true);
});

test("a reverted brick does not help elect a leader that lacks committed entries", async () => {
  const scene = await ClusterScene.begin();
  const leader = scene.raftLeader;
  const [older, late] = scene.cluster.bricks.filter((brick) => brick !== leader) as [
    number,
    number,
  ];
  const copy = await outdatedCopy(scene, older);
  scene.crash(late);
  await scene.cluster.submit({ type: "setRebalance", mode: "off" });
  scene.crash(leader);
  revert(scene, copy);
  await scene.start(late, older);
  await scene.run(10_000);
  assert.throws(() => scene.raftLeader, /nobody leads/);
  const why = await scene.cluster.world.complete(noQuorumText(scene.node(late)));
  assert.match(why, new RegExp(`Brick ${older} started from an older copy`));
  await scene.start(leader);
  await scene.until(() => rolledBackOf(scene, older) !== undefined);
  assert.equal(scene.state.rebalance, "off");
});

test("a reverted brick does not lead its shard while the other replica is down", async () => {
  const scene = await ClusterScene.begin({ bricks: 5 });
  await scene.write(5, 0, "first");
  await scene.run(2000);
  const { primary, members } = scene.shard();
  const backup = members.find((brick) => brick !== primary)!;
  await scene.write(primary, 0, "old");
  const copy = copyDisk(scene.cluster, primary);
  await scene.write(primary, 0, "new");
  await scene.until(() => isKnownToBeOld(scene.cluster, copy));
  scene.crash(backup);
  revert(scene, copy);
  await scene.start(primary);
  await scene.until(() => scene.isLeased(primary));
  assert.equal(await scene.answerTo(scene.askRead(primary, 0), 30_000), "fault: unavailable");
  await scene.start(backup);
  assert.equal(await scene.read(primary, 0), "new");
});

test("after a power cut of all bricks, only the reverted one is flagged as an older copy", async () => {
  const scene = await ClusterScene.begin();
  const copy = await outdatedCopy(scene, 2);
  scene.ask(1, 9, "in flight");
  await scene.run(1);
  scene.crash(1, 3);
  revert(scene, copy);
  await scene.start(1, 2, 3);
  await scene.until(() => rolledBackOf(scene, 2)?.isRefilled === true);
  assert.deepEqual([rolledBackOf(scene, 1), rolledBackOf(scene, 3)], [undefined, undefined]);
  assert.deepEqual(await scene.readEverywhere(0), new Set(["new 0"]));
});

test("a reverted disk is detected even if the peers' records of that brick are damaged", async () => {
  const scene = await ClusterScene.begin();
  const copy = copyDisk(scene.cluster, 3);
  scene.crash(3);
  await scene.start(3);
  await scene.back(3);
  scene.crash(1, 2);
  for (const brick of [1, 2])
    scene.cluster.world.machine(brick).disk.file("control/sightings.json")!.flipBit(400);
  revert(scene, copy);
  await scene.start(1, 2, 3);
  await scene.until(() => rolledBackOf(scene, 3)?.isRefilled === true);
});

/** Makes brick 3 seem resumed from a VM snapshot: brick 1 reports a later heartbeat of it. */
function pretendResumed(scene: ClusterScene): void {
  const seen = { ...scene.node(1).guard.saved.get(3)!, beat: 1_000_000 };
  scene.node(1).guard.send(3, inquiryMessage(encodeReport({ own: null, seen, seenAgoMs: 60_000 })));
}

test("a brick resumed from a memory snapshot restarts and is treated as a reverted disk", async () => {
  const scene = await ClusterScene.begin();
  await scene.run(2000);
  pretendResumed(scene);
  await scene.until(() => rolledBackOf(scene, 3)?.isRefilled === true);
});

test("a resumed brick restarts only after its slow disk has recorded the revert", async () => {
  const scene = await ClusterScene.begin();
  await scene.run(2000);
  const { dials } = scene.cluster.world.machine(3).disk;
  dials.slowness = 1000;
  pretendResumed(scene);
  await scene.run(1000);
  dials.slowness = 1;
  await scene.until(() => rolledBackOf(scene, 3)?.isRefilled === true);
});

test("a clone of a running brick is refused and reported, and the original continues", async () => {
  const scene = await ClusterScene.begin();
  await scene.run(2000);
  const before = scene.state.bricks[2]!;
  const refusal = await scene.cluster.world.complete(
    startClone(scene.cluster, copyDisk(scene.cluster, 2)),
  );
  assert.match(refusal ?? "", /^brick 2 is running at 10.0.0.2:3270, and this folder is a copy/);
  await scene.run(5000);
  assert.deepEqual(await problems(scene), ["clone_refused brick 2"]);
  assert.deepEqual(scene.state.bricks[2], before);
});

test("a brick at a new address is admitted only after its old lease has expired", async () => {
  const scene = await ClusterScene.begin();
  const brick = scene.otherThan(scene.raftLeader);
  const { absences } = scene.state.bricks[brick]!;
  // Restart the peers, so that none of them knows when the brick was last alive.
  scene.crash(1, 2, 3);
  await scene.start(...scene.cluster.bricks.filter((peer) => peer !== brick));
  scene.cluster.moveAway();
  await scene.start(brick);
  await scene.until(() => scene.isLeased(brick));
  assert.equal(scene.state.bricks[brick]!.absences, absences + 1);
});

test("an idle brick rarely writes the on-disk counter that reveals a reverted disk", async () => {
  const scene = await ClusterScene.begin();
  await scene.run(20_000);
  const progress = () => scene.node(2).store.superblock.lineage.progress;
  const before = progress();
  await scene.run(20_000);
  assert.ok(progress() - before < 10, `${progress() - before} steps in 20 s`);
});

test("a brick starts even if control/sightings.json has unexpected content", async () => {
  const scene = await ClusterScene.begin();
  const { world } = scene.cluster;
  await scene.until(() => scene.node(3).guard.saved.size > 0);
  const file = await world.complete(scene.node(3).platform.disk.open("control/sightings.json"));
  await world.complete(file.truncate(0).then(() => file.write(0, [Buffer.from("null")])));
  scene.kill(3);
  await scene.start(3);
});
