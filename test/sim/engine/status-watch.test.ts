import assert from "node:assert/strict";
import { test } from "node:test";
import { segmentPath } from "../../../brick/log/segment-files.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { copiesOf, keyOf } from "../testing/replication.ts";
import { problemsAt, untilProblems } from "../testing/status.ts";
import { StatusWatch } from "./status-watch.ts";

/** Checks status under long-lasting faults, which random runs rarely produce. */

/** Checks status for a while, and fails unless a fault lasted long enough to require a report. */
async function watch(cluster: SimCluster, forMs = 45_000): Promise<void> {
  const violations: string[] = [];
  const violation = (what: string) => void violations.push(what);
  const rest = { working: () => true, calm: () => false, fault: () => {} };
  const status = new StatusWatch({ cluster, violation, ...rest }, new Prng(1));
  status.begin(volumeName, 4096);
  await cluster.run(forMs);
  status.end();
  assert.deepEqual(violations.slice(0, 1), []);
  assert.ok(status.counts.judged > 0);
}

/** Three bricks. A Raft follower serves the volume. */
async function begin(copies = 2) {
  const cluster = await SimCluster.start({ copies });
  const leader = cluster.raftLeader;
  const gateway = cluster.otherThan(leader);
  await cluster.disk.writeText(gateway, 1, "data", grainBytes);
  await cluster.run(3000);
  return { cluster, leader, gateway, other: cluster.otherThan(leader, gateway) };
}

/** The brick still sends keepalives, but its state goes stale. */
function dropRaftMessagesTo(cluster: SimCluster, brick: number): void {
  cluster.world.network.filter = (_from, to, { type }) => to !== brick || type !== messageType.raft;
}

test("the watch finds a listed copy that the index has, and the disk does not", async () => {
  const { cluster, gateway } = await begin();
  cluster.node(gateway).store.upkeep.scrubStep = () => new Promise(() => {});
  await cluster.run(2000);
  const { segment, offsetBytes } = cluster
    .node(gateway)
    .store.chunks.locate(keyOf("data", grainBytes))!;
  cluster.world
    .machine(gateway)
    .disk.file(segmentPath(segment, true))!
    .flipBit(8 * offsetBytes);
  await assert.rejects(watch(cluster, 8000), /says OK, but .* its file has other bytes/);
});

test("status is not OK while a link is broken", async () => {
  const { cluster, gateway, other } = await begin();
  cluster.world.network.set(other, gateway, { cut: true });
  await watch(cluster);
});

test("status does not call data safe while its only copy is on a brick that is down", async () => {
  const { cluster } = await begin(1);
  cluster.crash(...copiesOf(cluster, 1));
  await watch(cluster);
});

test("status is not OK while a brick is up but cannot get a lease", async () => {
  const { cluster, leader, gateway } = await begin();
  dropRaftMessagesTo(cluster, gateway);
  await cluster.addVolume("news", "1".repeat(32));
  await watch(cluster);
  const [problem] = await problemsAt(cluster, leader);
  assert.equal(
    problem!.what,
    `brick ${gateway} is up, but behind the cluster state and without a lease`,
  );
  cluster.lose(null);
  await untilProblems(cluster, gateway, []);
});

test("status is not OK while a brick that has restarted cannot learn its shards' views", async () => {
  const { cluster, leader, gateway } = await begin(3);
  dropRaftMessagesTo(cluster, gateway);
  await cluster.reboot(gateway);
  await watch(cluster);
  assert.equal((await problemsAt(cluster, leader))[0]?.code, "brick_behind");
  cluster.lose(null);
  await untilProblems(cluster, gateway, []);
});

test("status is not OK while a disk hangs", async () => {
  const { cluster, leader, gateway } = await begin(3);
  const { dials } = cluster.world.machine(gateway).disk;
  dials.syncMs = [60_000, 60_000];
  await watch(cluster);
  const problems = await problemsAt(cluster, leader);
  const told = problems.flatMap((problem) => [problem, ...problem.effects]).map(({ what }) => what);
  assert.match(told[0]!, new RegExp(`^the disk of brick ${gateway} hangs`));
  dials.syncMs = [1, 1];
  await untilProblems(cluster, leader, []);
});

test("status is not OK while forwarded writes get no answer", async () => {
  const { cluster, other } = await begin();
  cluster.lose(other, messageType.volumeWrite);
  await watch(cluster);
});
