import assert from "node:assert/strict";
import { test } from "node:test";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { unconfirmedMsMax } from "../../../control/membership/cluster-clock.ts";
import { brickStatsMessage } from "../../../control/node/brick-stats.ts";
import { advanceTime } from "../../../control/state/cluster-machine.ts";
import { TestCluster } from "../../../control/state/testing/test-cluster.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";

const hourMs = 3_600_000;

function rolesIn(cluster: SimCluster) {
  const leader = cluster.raftLeader;
  const voter = cluster.otherThan(leader);
  return { leader, voter, asked: cluster.otherThan(leader, voter) };
}

/** Commits a command, and returns the cluster time that it was stamped with. */
async function stampMs(cluster: SimCluster): Promise<number> {
  await cluster.api("POST /v1/join-tokens");
  await cluster.run(100);
  return cluster.state.clusterTimeMs;
}

test("a leader whose clock jumps ahead does not end a snapshot lock", async () => {
  const cluster = await SimCluster.start();
  const { leader, asked } = rolesIn(cluster);
  const { world } = cluster;
  await cluster.api("POST /v1/snapshots", { name: "kept", volumes: [volumeName] });
  const { id } = cluster.state.snapshots[0]!;
  await cluster.submit({ type: "lockSnapshot", id, untilMs: cluster.state.wallTimeMs + hourMs });
  const [beforeMs, sinceMs] = [await stampMs(cluster), world.clock.nowMs];
  const { clock } = world.machine(leader);
  const { nowMs } = clock;
  clock.nowMs = () => nowMs.call(clock) + 2 * hourMs;
  // The jump may cost the leader its term at its next timer, so it stamps a command before that.
  await world.complete(cluster.node(leader).control.submit({ type: "setRebalance", mode: "off" }));
  await world.runFor(10_000);
  const passedMs = (await stampMs(cluster)) - beforeMs;
  const trueMs = world.clock.nowMs - sinceMs;
  assert.ok(Math.abs(passedMs - trueMs) <= unconfirmedMsMax + 100, `${passedMs} of ${trueMs} ms`);
  const deleted = await cluster.at(asked).ask("POST /v1/snapshots/{name}/delete", { name: "kept" });
  assert.match(JSON.stringify(deleted), /locked/);
});

test("no lock begins while the leader's date is wrong, but another brick's date may be", async () => {
  const cluster = await SimCluster.start();
  const { leader, asked } = rolesIn(cluster);
  const { world } = cluster;
  await cluster.api("POST /v1/snapshots", { name: "kept", volumes: [volumeName] });
  const until = timeOf(cluster.state.wallTimeMs + 24 * hourMs);
  const lock = () =>
    cluster.at(asked).ask("POST /v1/snapshots/{name}/lock", { name: "kept", until });
  world.machine(leader).clock.wallSkewMs = 23 * hourMs;
  assert.match(JSON.stringify(await lock()), /synchronize the clocks/);
  world.machine(leader).clock.wallSkewMs = 0;
  world.machine(asked).clock.wallSkewMs = 23 * hourMs;
  await lock();
  await world.runFor(100);
  assert.ok(cluster.state.snapshots[0]!.lockedUntilMs > 23 * hourMs);
});

test("no lock begins while the leader's date is unknown", async () => {
  const cluster = await SimCluster.start();
  const { leader, asked } = rolesIn(cluster);
  await cluster.snapshot("kept");
  const until = timeOf(cluster.state.wallTimeMs + 24 * hourMs);
  cluster.lose(asked, brickStatsMessage.type);
  cluster.world.machine(leader).clock.wallSkewMs = 23 * hourMs;
  const reply = await cluster
    .at(asked)
    .ask("POST /v1/snapshots/{name}/lock", { name: "kept", until });
  assert.match(JSON.stringify(reply), /has not told its date/);
});

test("a snapshot's age does not go by the wrong date of the brick that is asked", async () => {
  const cluster = await SimCluster.start();
  const { voter, asked } = rolesIn(cluster);
  await cluster.snapshot("young");
  await cluster.run(2000);
  cluster.world.machine(asked).clock.wallSkewMs = 25 * hourMs;
  const olderThan = async (olderThanSeconds: number) => {
    const reply = await cluster.at(asked).ask("GET /v1/snapshots", { olderThanSeconds });
    return reply.ok && reply.value.items.length;
  };
  assert.deepEqual([await olderThan(1), await olderThan(86_400)], [1, 0]);
  await cluster.takeDown(voter);
  assert.equal(await olderThan(86_400), 0);
});

test("a brick with a slow clock refuses an expired link, even if it leads or is alone", async () => {
  const cluster = await SimCluster.start();
  const { leader, voter, asked } = rolesIn(cluster);
  const made = await cluster.api("POST /v1/login-links", { minutes: 1 });
  const code = made.links[0]!.split("#")[1]!;
  const refuses = async (brick: number) => {
    const user = { code, name: "eve", password: "a long and rare password" };
    const reply = await cluster.at(brick).ask("POST /v1/session/first", user);
    assert.match(JSON.stringify(reply), /has expired/);
  };
  for (const slow of [leader, asked]) {
    for (const brick of cluster.bricks)
      cluster.world.machine(brick).clock.wallSkewMs = brick === slow ? 0 : hourMs;
    await cluster.run(3000);
    await refuses(slow);
  }
  for (const brick of [leader, voter]) cluster.crash(brick);
  await cluster.world.runFor(10_000);
  await refuses(asked);
});

test("a fast leader gains nothing while a voter is down, and a restarted voter stalls nothing", async () => {
  const cluster = await SimCluster.start();
  const { leader, voter, asked } = rolesIn(cluster);
  const { world } = cluster;
  const [beforeMs, sinceMs] = [await stampMs(cluster), world.clock.nowMs];
  world.machine(leader).clock.setRate(1.2);
  cluster.crash(voter);
  await world.runFor(60_000);
  cluster.start(voter);
  await world.runFor(5000);
  cluster.crash(asked);
  await world.runFor(60_000);
  const passedMs = (await stampMs(cluster)) - beforeMs;
  const trueMs = world.clock.nowMs - sinceMs;
  assert.ok(Math.abs(passedMs - trueMs) <= 2 * unconfirmedMsMax, `${passedMs} of ${trueMs} ms`);
});

test("the cluster's time does not stall when it comes to depend on a slow voter", async () => {
  const cluster = await SimCluster.start();
  const { voter, asked } = rolesIn(cluster);
  cluster.world.machine(asked).clock.setRate(0.96);
  await cluster.run(200_000);
  cluster.crash(voter);
  const beforeMs = await stampMs(cluster);
  await cluster.run(6000);
  assert.ok((await stampMs(cluster)) - beforeMs > 5500);
});

test("the date goes on while the cluster's time waits for the voters", () => {
  const { state } = new TestCluster(1);
  const later = advanceTime(state, state.clusterTimeMs, state.wallTimeMs + 300);
  assert.equal(later.wallTimeMs, state.wallTimeMs + 300);
});
