import assert from "node:assert/strict";
import { test } from "node:test";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { unconfirmedMsMax } from "../../../control/membership/cluster-clock.ts";
import { advanceTime } from "../../../control/state/cluster-machine.ts";
import { TestCluster } from "../../../control/state/testing/test-cluster.ts";
import { volumeName } from "../sim-cluster.ts";
import { VerbScene } from "../verbs/verb-scene.ts";

const hourMs = 3_600_000;

/** Commits a command, and returns the cluster time that it was stamped with. */
async function stampMs(scene: VerbScene): Promise<number> {
  await scene.order((api) => api("POST /v1/join-tokens"));
  await scene.cluster.world.runFor(100);
  return scene.state.clusterTimeMs;
}

test("a leader whose clock jumps ahead does not end a snapshot lock", async () => {
  const scene = await VerbScene.begin(1);
  const { cluster } = scene;
  const { world } = cluster;
  await scene.order((api) => api("POST /v1/snapshots", { name: "kept", volumes: [volumeName] }));
  const { id } = scene.state.snapshots[0]!;
  await cluster.submit({ type: "lockSnapshot", id, untilMs: scene.state.wallTimeMs + hourMs });
  const [beforeMs, sinceMs] = [await stampMs(scene), world.clock.nowMs];
  const { clock } = world.machine(scene.leader);
  const { nowMs } = clock;
  clock.nowMs = () => nowMs.call(clock) + 2 * hourMs;
  await world.runFor(10_000);
  const passedMs = (await stampMs(scene)) - beforeMs;
  const trueMs = world.clock.nowMs - sinceMs;
  assert.ok(Math.abs(passedMs - trueMs) <= unconfirmedMsMax + 100, `${passedMs} of ${trueMs} ms`);
  const deleted = await scene.ask((api) =>
    api("POST /v1/snapshots/{name}/delete", { name: "kept" }),
  );
  assert.match(JSON.stringify(deleted), /locked/);
});

test("no lock begins while the leader's date is wrong, but another brick's date may be", async () => {
  const scene = await VerbScene.begin(1);
  const { world } = scene.cluster;
  await scene.order((api) => api("POST /v1/snapshots", { name: "kept", volumes: [volumeName] }));
  const until = timeOf(scene.state.wallTimeMs + 24 * hourMs);
  const lock = () =>
    scene.ask((api) => api("POST /v1/snapshots/{name}/lock", { name: "kept", until }));
  world.machine(scene.leader).clock.wallSkewMs = 23 * hourMs;
  assert.match(JSON.stringify(await lock()), /synchronize the clocks/);
  world.machine(scene.leader).clock.wallSkewMs = 0;
  world.machine(scene.asked).clock.wallSkewMs = 23 * hourMs;
  await lock();
  await world.runFor(100);
  assert.ok(scene.state.snapshots[0]!.lockedUntilMs > 23 * hourMs);
});

test("a fast leader gains nothing while a voter is down, and a restarted voter stalls nothing", async () => {
  const scene = await VerbScene.begin(1);
  const { cluster } = scene;
  const { world } = cluster;
  const [beforeMs, sinceMs] = [await stampMs(scene), world.clock.nowMs];
  world.machine(scene.leader).clock.setRate(1.2);
  cluster.crash(scene.gateway);
  await world.runFor(60_000);
  cluster.start(scene.gateway);
  await world.runFor(5000);
  cluster.crash(scene.asked);
  scene.asked = scene.gateway;
  await world.runFor(60_000);
  const passedMs = (await stampMs(scene)) - beforeMs;
  const trueMs = world.clock.nowMs - sinceMs;
  assert.ok(Math.abs(passedMs - trueMs) <= 2 * unconfirmedMsMax, `${passedMs} of ${trueMs} ms`);
});

test("the cluster's time does not stall when it comes to depend on a slow voter", async () => {
  const scene = await VerbScene.begin(1);
  const { cluster } = scene;
  cluster.world.machine(scene.asked).clock.setRate(0.96);
  await cluster.world.runFor(200_000);
  cluster.crash(scene.gateway);
  const beforeMs = await stampMs(scene);
  await cluster.world.runFor(6000);
  assert.ok((await stampMs(scene)) - beforeMs > 5500);
});

test("the date goes on while the cluster's time waits for the voters", () => {
  const { state } = new TestCluster(1);
  const later = advanceTime(state, state.clusterTimeMs, state.wallTimeMs + 300);
  assert.equal(later.wallTimeMs, state.wallTimeMs + 300);
});
