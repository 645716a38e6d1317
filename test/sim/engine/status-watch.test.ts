import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
import { ClusterScene } from "../rules/testing/cluster-scene.ts";
import { volumeName } from "../sim-cluster.ts";
import { problemsAt, untilProblems } from "../testing/status-scene.ts";
import { StatusWatch } from "./status-watch.ts";

/** Checks status under long-lasting faults, which random runs rarely produce. */

/** Checks status for 45 s, and fails unless a fault lasted long enough to require a report. */
async function watch(scene: ClusterScene): Promise<void> {
  const violations: string[] = [];
  const violation = (what: string) => void violations.push(what);
  const rest = { working: () => true, calm: () => false, fault: () => {} };
  const status = new StatusWatch({ cluster: scene.cluster, violation, ...rest }, new Prng(1));
  status.begin(volumeName, 4096);
  await scene.run(45_000);
  status.end();
  assert.deepEqual(violations.slice(0, 1), []);
  assert.ok(status.counts.judged > 0);
}

/** Three bricks. A Raft follower serves the volume. */
async function begin(copies = 2) {
  const scene = await ClusterScene.begin({ copies });
  const leader = scene.raftLeader;
  const gateway = scene.otherThan(leader);
  await scene.write(gateway, 1, "data", grainBytes);
  await scene.run(3000);
  return { scene, leader, gateway, other: scene.otherThan(leader, gateway) };
}

test("status is not OK while a link is broken", async () => {
  const { scene, gateway, other } = await begin();
  scene.cluster.world.network.set(other, gateway, { cut: true });
  await watch(scene);
});

test("status does not call data safe while its only copy is on a brick that is down", async () => {
  const { scene } = await begin(1);
  scene.crash(...scene.copiesOf(1));
  await watch(scene);
});

test("status is not OK while a brick is up but cannot get a lease", async () => {
  const { scene, leader, gateway } = await begin();
  // Drop Raft messages to the gateway: it still sends keepalives, but its state goes stale.
  scene.cluster.world.network.filter = (_from, to, { type }) =>
    to !== gateway || type !== messageType.raft;
  await scene.cluster.addVolume("news", "1".repeat(32));
  await watch(scene);
  const [problem] = await problemsAt(scene, leader);
  assert.equal(
    problem!.what,
    `brick ${gateway} is up, but behind the cluster state and without a lease`,
  );
  scene.lose(null);
  await untilProblems(scene, gateway, []);
});

test("status is not OK while a disk hangs", async () => {
  const { scene, leader, gateway } = await begin(3);
  const { dials } = scene.cluster.world.machine(gateway).disk;
  dials.syncMs = [60_000, 60_000];
  await watch(scene);
  const problems = await problemsAt(scene, leader);
  const told = problems.flatMap((problem) => [problem, ...problem.effects]).map(({ what }) => what);
  assert.ok(told.includes("commands to volume disk0 take more than 5 s"), told.join());
  dials.syncMs = [1, 1];
  await untilProblems(scene, leader, []);
});

test("status is not OK while forwarded writes get no answer", async () => {
  const { scene, other } = await begin();
  scene.lose(other, messageType.volumeWrite);
  await watch(scene);
});
