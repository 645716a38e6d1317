import assert from "node:assert/strict";
import { test } from "node:test";
import { SimCluster } from "../sim-cluster.ts";
import { watchLeases } from "../testing/leases.ts";

/** How long a lease lets a brick act. */

test("a deposed Raft leader renews no lease, not even its own", async () => {
  const cluster = await SimCluster.start();
  const deposed = cluster.raftLeader;
  await cluster.disk.writeText(deposed, 1, "old");
  const staleLeases = watchLeases(cluster);
  // Another leader is elected, and the old one does not notice.
  const other = cluster.otherThan(deposed);
  for (const brick of cluster.bricks) {
    cluster.world.network.set(brick, deposed, { cut: brick !== deposed });
  }
  await cluster.handOver(other);
  cluster.isolate(deposed);
  await cluster.until(() => cluster.isDown(deposed));
  await cluster.disk.writeText(other, 1, "new");
  assert.equal(await cluster.answerTo(cluster.disk.askRead(deposed, 1), 500), null);
  assert.deepEqual(staleLeases, []);
});

test("a lease starts when it was requested, not when it was granted", async () => {
  const cluster = await SimCluster.start();
  const leader = cluster.raftLeader;
  const cut = cluster.otherThan(leader);
  const staleLeases = watchLeases(cluster);
  // Delay the leader's replies to the brick's keepalives, then drop the keepalives too.
  cluster.hold(leader, cut);
  await cluster.run(800);
  cluster.world.network.set(cut, leader, { cut: true });
  await cluster.run(1000);
  cluster.hold(leader, cut, false);
  await cluster.until(() => cluster.isDown(cut));
  await cluster.run(1000);
  assert.deepEqual(staleLeases, []);
});

test("a new Raft leader waits one lease before it declares a brick down", async () => {
  const cluster = await SimCluster.start({ bricks: 4 });
  const cut = cluster.bricks.find((brick) => !cluster.state.bricks[brick]!.voter)!;
  const staleLeases = watchLeases(cluster);
  await cluster.until(() => cluster.isLeased(cut, 1990));
  cluster.isolate(cut);
  await cluster.handOver(cluster.otherThan(cut, cluster.raftLeader));
  await cluster.until(() => cluster.isDown(cut));
  await cluster.run(1000);
  assert.deepEqual(staleLeases, []);
});

test("a brick with a slow clock is declared down only after its lease has expired", async () => {
  const cluster = await SimCluster.start();
  const slow = cluster.otherThan(cluster.raftLeader);
  const staleLeases = watchLeases(cluster);
  cluster.world.machine(slow).clock.setRate(0.953);
  await cluster.until(() => cluster.isLeased(slow, 1990));
  cluster.isolate(slow);
  await cluster.until(() => cluster.isDown(slow));
  await cluster.run(500);
  assert.deepEqual(staleLeases, []);
});

test("a gateway that was frozen past its lease answers no read that was in flight", async () => {
  const cluster = await SimCluster.start({ shardCount: 1 });
  const { primary } = cluster.shard();
  const frozen = cluster.otherThan(primary, cluster.raftLeader);
  // Equal data shares a chunk, so reading grain 2 puts grain 1's chunk in the gateway's cache.
  for (const grain of [1, 2]) await cluster.disk.writeText(frozen, grain, "old");
  await cluster.disk.readText(frozen, 2);
  // The read waits only for the map's reply, which the gateway receives after the freeze.
  for (const brick of cluster.bricks) cluster.hold(brick, frozen);
  const read = cluster.disk.askRead(frozen, 1);
  await cluster.run(5);
  cluster.world.machine(frozen).freeze(6000);
  cluster.heal();
  await cluster.until(() => cluster.isDown(frozen));
  await cluster.disk.writeText(primary, 1, "new");
  assert.equal(read.outcome, null);
  await cluster.run(8000);
  assert.notEqual(read.outcome, "old");
  assert.deepEqual(await cluster.disk.readEverywhere(1), new Set(["new"]));
});
