import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterScene } from "./testing/cluster-scene.ts";

/** How long a lease lets a brick act. */

test("a deposed Raft leader renews no lease, not even its own", async () => {
  const scene = await ClusterScene.begin();
  const deposed = scene.raftLeader;
  await scene.write(deposed, 1, "old");
  scene.watchLeases();
  // Another leader is elected, and the old one does not notice.
  const other = scene.otherThan(deposed);
  for (const brick of scene.cluster.bricks) {
    scene.cluster.world.network.set(brick, deposed, { cut: brick !== deposed });
  }
  await scene.handOver(other);
  scene.isolate(deposed);
  await scene.until(() => scene.isDown(deposed));
  await scene.write(other, 1, "new");
  assert.equal(await scene.answerTo(scene.askRead(deposed, 1), 500), null);
  assert.deepEqual(scene.staleLeases, []);
});

test("a lease starts when it was requested, not when it was granted", async () => {
  const scene = await ClusterScene.begin();
  const leader = scene.raftLeader;
  const cut = scene.otherThan(leader);
  scene.watchLeases();
  // Delay the leader's replies to the brick's keepalives, then drop the keepalives too.
  scene.hold(leader, cut);
  await scene.run(800);
  scene.cluster.world.network.set(cut, leader, { cut: true });
  await scene.run(1000);
  scene.hold(leader, cut, false);
  await scene.until(() => scene.isDown(cut));
  await scene.run(1000);
  assert.deepEqual(scene.staleLeases, []);
});

test("a new Raft leader waits one lease before it declares a brick down", async () => {
  const scene = await ClusterScene.begin({ bricks: 4 });
  const cut = scene.cluster.bricks.find((brick) => !scene.state.bricks[brick]!.voter)!;
  scene.watchLeases();
  await scene.until(() => scene.isLeased(cut, 1990));
  scene.isolate(cut);
  await scene.handOver(scene.otherThan(cut, scene.raftLeader));
  await scene.until(() => scene.isDown(cut));
  await scene.run(1000);
  assert.deepEqual(scene.staleLeases, []);
});

test("a brick with a slow clock is declared down only after its lease has expired", async () => {
  const scene = await ClusterScene.begin();
  const slow = scene.otherThan(scene.raftLeader);
  scene.watchLeases();
  scene.cluster.world.machine(slow).clock.setRate(0.953);
  await scene.until(() => scene.isLeased(slow, 1990));
  scene.isolate(slow);
  await scene.until(() => scene.isDown(slow));
  await scene.run(500);
  assert.deepEqual(scene.staleLeases, []);
});

test("a gateway that was frozen past its lease answers no read that was in flight", async () => {
  const scene = await ClusterScene.begin();
  const { primary } = scene.shard();
  const frozen = scene.otherThan(primary, scene.raftLeader);
  // Equal data shares a chunk, so reading grain 2 puts grain 1's chunk in the gateway's cache.
  for (const grain of [1, 2]) await scene.write(frozen, grain, "old");
  await scene.read(frozen, 2);
  // The read waits only for the map's reply, which the gateway receives after the freeze.
  for (const brick of scene.cluster.bricks) scene.hold(brick, frozen);
  const read = scene.askRead(frozen, 1);
  await scene.run(5);
  scene.cluster.world.machine(frozen).freeze(6000);
  scene.heal();
  await scene.until(() => scene.isDown(frozen));
  await scene.write(primary, 1, "new");
  assert.equal(read.outcome, null);
  await scene.run(8000);
  assert.notEqual(read.outcome, "old");
  assert.deepEqual(await scene.readEverywhere(1), new Set(["new"]));
});
