import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { Status } from "../../../control/api/resources/cluster-resources.ts";
import { SimCluster, slowCopies, volumeName } from "../sim-cluster.ts";
import { hasTwoCopies, isRepairIdle, startWithData } from "../testing/replication.ts";
import { statusAt } from "../testing/status.ts";

/** How an operator monitors and controls long-running jobs. */

const grains = 200;

async function begin(): Promise<SimCluster> {
  const cluster = await startWithData({ copyBytesPerSecondMax: slowCopies });
  await cluster.disk.fill(grains);
  await cluster.until(() => isRepairIdle(cluster));
  return cluster;
}

/** Runs until the brick's job has copied something, then checks that its progress advances. */
async function watchJob(cluster: SimCluster, brick: BrickNumber, kind: string): Promise<void> {
  const { world } = cluster;
  let status = await statusAt(cluster);
  // A new shard primary first counts the bytes to copy. Until then the job reports no rate.
  for (let polls = 0; (status.jobs[0]?.bytesPerSecond ?? 0) === 0; polls += 1) {
    assert.ok(polls < 100, JSON.stringify(status.jobs));
    await world.runFor(500);
    status = await statusAt(cluster);
  }
  const [first, ...others] = status.jobs;
  assert.deepEqual(others, []);
  assert.deepEqual([first!.kind, first!.brick, first!.waitsFor], [kind, brick, undefined]);
  const { doneBytes = 0, totalBytes = 0, bytesPerSecond = 0, leftSeconds = 0 } = first!;
  assert.ok(doneBytes < totalBytes && bytesPerSecond > 0 && leftSeconds > 0);
  await world.runFor(2000);
  const next = (await statusAt(cluster)).jobs[0]!;
  assert.ok(next.doneBytes! > doneBytes, `${next.doneBytes} after ${doneBytes}`);
  // New writes and copies in flight may change the total slightly.
  assert.ok(Math.abs(next.totalBytes! - totalBytes) < totalBytes / 10);
}

test("a drain shows its progress, and ends with the advice to remove the brick", async () => {
  const cluster = await begin();
  const leaving = cluster.nonVoter;
  const { world } = cluster;
  assert.deepEqual((await statusAt(cluster)).jobs, []);
  await cluster.api("POST /v1/bricks/{number}/drain", { number: leaving });
  await watchJob(cluster, leaving, "drain");
  await world.runUntil(() => !cluster.state.bricks[leaving]!.moving, 600_000);
  const { jobs, health } = await statusAt(cluster);
  assert.deepEqual(jobs, []);
  assert.deepEqual(
    health.problems.map(({ advice }) => advice),
    [`\`endisk brick remove ${leaving}\``],
  );
  await cluster.api("POST /v1/bricks/{number}/remove", { number: leaving });
});

test("a removed brick stays in the status until its copies have been rebuilt", async () => {
  const cluster = await begin();
  const lost = cluster.nonVoter;
  await cluster.takeDown(lost);
  cluster.gone.set(lost, 0);
  await cluster.api("POST /v1/bricks/{number}/remove", { number: lost, lost: true });
  await watchJob(cluster, lost, "repair");
  const status = await statusAt(cluster);
  assert.equal(status.bricks.find(({ number }) => number === lost)!.status, "removed");
  const copiesIn = ({ volumes: [one] }: Status) => [one!.copiesMade, one!.copies];
  assert.deepEqual(copiesIn(status), [1, 2]);
  assert.deepEqual(
    status.health.problems.map(({ code }) => code),
    ["brick_removed", "secret_exposed"],
  );
  await cluster.until(() => !cluster.state.bricks[lost]!.moving, 600_000);
  assert.ok(hasTwoCopies(cluster));
  const after = await statusAt(cluster);
  const { bricks, health, jobs } = after;
  assert.deepEqual([health.problems.map(({ code }) => code), jobs], [["secret_exposed"], []]);
  assert.deepEqual(copiesIn(after), [2, 2]);
  assert.ok(!bricks.some(({ number }) => number === lost));
});

test("cancelling a drain halfway loses no data and returns the brick to service", async () => {
  const cluster = await begin();
  const [first, other] = cluster.bricks as [BrickNumber, BrickNumber];
  await cluster.api("POST /v1/bricks/{number}/drain", { number: first });
  await watchJob(cluster, first, "drain");
  await cluster.api("POST /v1/bricks/{number}/drain", { number: first, cancel: true });
  await cluster.settled();
  await cluster.poll(() => isRepairIdle(cluster) && hasTwoCopies(cluster), 300_000);
  const { jobs, health } = await statusAt(cluster);
  assert.deepEqual([jobs, health.problems], [[], []]);
  await cluster.disk.scatter({ through: first });
  await cluster.takeDown(other);
  await cluster.disk.verify({ through: first });
});

test("a drained brick that received new data cannot be removed until that has moved", async () => {
  const cluster = await startWithData({ bricks: 3, copyBytesPerSecondMax: slowCopies });
  const { world } = cluster;
  await cluster.api("POST /v1/bricks/{number}/drain", { number: 3 });
  const voters = () => Object.values(cluster.state.bricks).filter(({ voter }) => voter);
  await world.runUntil(() => voters().length === 1 && !cluster.state.bricks[3]!.moving, 600_000);
  // Only two bricks are up, so copies go to the drained one, too.
  const away = 3 - voters()[0]!.number;
  await cluster.takeDown(away);
  await cluster.disk.fill(grains, { through: 3 - away });
  await cluster.bringBack(away);
  assert.match(
    await cluster.refusal("POST /v1/bricks/{number}/remove", { number: 3 }),
    /^conflict/,
  );
  await cluster.poll(() => isRepairIdle(cluster) && hasTwoCopies(cluster), 600_000);
  await cluster.api("POST /v1/bricks/{number}/remove", { number: 3 });
});

test("a repeated admin request succeeds and returns the current state", async () => {
  const cluster = await begin();
  const sizeBytes = cluster.state.volumes[volumeName]!.sizeBytes;
  const twice: typeof cluster.api = async (route, ...fields) => {
    await cluster.ask(route, ...fields);
    return cluster.api(route, ...fields);
  };
  const wide = await twice("POST /v1/volumes/{name}/set", { name: volumeName, copies: 3 });
  assert.deepEqual([wide.copies, wide.copiesMade], [3, 2], "the third copies are being made");
  const { pin } = await twice("POST /v1/volumes/{name}/pin", { name: volumeName, brick: 4 });
  assert.deepEqual([pin!.brick, pin!.complete], [4, false]);
  assert.equal((await twice("POST /v1/volumes/{name}/pin", { name: volumeName })).pin, undefined);
  await twice("POST /v1/volumes/{name}/resize", { name: volumeName, sizeBytes });
  await twice("POST /v1/schedules", { volumes: [volumeName], keep: { daily: 3 } });
  await twice("POST /v1/rebalance", { mode: "on" });
  const leaving = cluster.nonVoter;
  assert.equal(
    (await twice("POST /v1/bricks/{number}/drain", { number: leaving })).status,
    "draining",
  );
});

test("a job that makes a third copy says that it waits for the brick that is down", async () => {
  const cluster = await SimCluster.start();
  cluster.kill(3);
  await cluster.until(() => cluster.isDown(3));
  await cluster.at(1).api("POST /v1/volumes/{name}/set", { name: "disk0", copies: 3 });
  const { jobs } = await statusAt(cluster, 1);
  assert.match(JSON.stringify(jobs), /fewer than 3 bricks are up/);
});
