import assert from "node:assert/strict";
import { test } from "node:test";
import { shardLosses } from "../../../brick/cluster/losses.ts";
import { type BrickNumber, grainBytes } from "../../../brick/sizes.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { copiesOf, extentsOf, hasTwoCopies, startWithData } from "../testing/replication.ts";
import { eventTexts, healthAt, untilProblems } from "../testing/status.ts";

/** When the rebuild of an absent brick begins, and what no timer may do to its data. */

const timing = { silentAfterMs: 10_000, permanentAfterMs: 25_000 };

function recordOf(cluster: SimCluster, brick: BrickNumber) {
  return cluster.state.bricks[brick]!;
}

async function downProblem(cluster: SimCluster) {
  return (await healthAt(cluster)).problems.find(({ code }) => code === "brick_down")!;
}

/** Fails the brick's writes with this error until it stops itself. */
async function failWrites(cluster: SimCluster, brick: BrickNumber, code: string) {
  const { disk } = cluster.world.machine(brick);
  disk.fault = (call, path) => (call === "write" && path.startsWith("log/") ? code : null);
  await cluster.disk.scatter({ through: cluster.otherThan(brick), retry: true }, 7);
  await cluster.until(() => cluster.isDown(brick));
  disk.fault = null;
}

for (const role of ["leader", "follower"]) {
  test(`the rebuild begins at once when the disk of a ${role} fails`, async () => {
    const cluster = await startWithData({ bricks: 3 });
    const brick = role === "leader" ? cluster.raftLeader : cluster.otherThan(cluster.raftLeader);
    await failWrites(cluster, brick, "EIO");
    await cluster.until(() => cluster.copiedBytes > 0, 5000);
    await cluster.until(() => !recordOf(cluster, brick).moving);
    assert.ok(hasTwoCopies(cluster));
    const { what, doing } = await downProblem(cluster);
    assert.equal(what, `brick ${brick} has stopped, because its disk has failed`);
    assert.match(doing, /all its data has its copies on other bricks/);
    assert.match(eventTexts(cluster, "rebuild_begun").join(), /as its disk has failed/);
    await cluster.bringBack(brick);
    await untilProblems(cluster, brick, []);
    await cluster.takeDown(brick);
    await cluster.run(3000);
    assert.equal(recordOf(cluster, brick).rebuildSinceMs, undefined, "a start forgets the failure");
  });
}

test("a brick that stops for another error than that of a dead disk counts as silent", async () => {
  const cluster = await startWithData({ bricks: 3 });
  await failWrites(cluster, 3, "ENOMEM");
  await cluster.run(3000);
  assert.match((await downProblem(cluster)).doing, /END waits 30 min for a silent brick/);
  assert.equal(cluster.copiedBytes, 0);
});

for (const role of ["leader", "follower"]) {
  test(`status names the unmounted disk of a ${role}, and its rebuild waits`, async () => {
    const cluster = await startWithData({ bricks: 3 });
    const brick = role === "leader" ? cluster.raftLeader : cluster.otherThan(cluster.raftLeader);
    await failWrites(cluster, brick, "ESTALE");
    await cluster.run(3000);
    const { what, doing, advice } = await downProblem(cluster);
    assert.equal(what, `brick ${brick} has stopped, because its disk was unmounted`);
    assert.match(doing, /END waits 30 min/);
    assert.match(advice, /^mount its disk/);
    assert.match(eventTexts(cluster, "brick_down").join(), /its disk was unmounted/);
    assert.equal(cluster.copiedBytes, 0);
    await cluster.bringBack(brick);
    await cluster.takeDown(brick);
    assert.equal((await downProblem(cluster)).what, `brick ${brick} is down`);
  });
}

test("a silent brick is rebuilt sooner than a stopped one, and keeps a vote that is needed", async () => {
  const cluster = await startWithData({ bricks: 3, timing });
  await cluster.stop(3);
  await cluster.run(timing.silentAfterMs + 3000);
  assert.match((await downProblem(cluster)).doing, /END waits 25 s after a planned stop/);
  await cluster.bringBack(3);
  assert.equal(cluster.copiedBytes, 0);

  await cluster.takeDown(3);
  await cluster.poll(() => hasTwoCopies(cluster), timing.silentAfterMs + 5000);
  await cluster.until(() => !recordOf(cluster, 3).moving);
  assert.equal(recordOf(cluster, 3).status, "down");
  cluster.crash(1);
  await cluster.boot(3);
  await cluster.disk.verify({ through: 3, retry: true });
});

test("a brick counts as lost once it is rebuilt and the long wait is over, and may return", async () => {
  const cluster = await startWithData({ timing });
  const voter = cluster.otherThan(cluster.nonVoter, cluster.raftLeader);
  await cluster.takeDown(voter);
  await cluster.until(() => !recordOf(cluster, voter).voter, timing.silentAfterMs + 2000);
  await cluster.until(() => recordOf(cluster, voter).status === "failed");
  assert.ok(hasTwoCopies(cluster));
  await cluster.bringBack(voter);
  await cluster.disk.verify({ through: voter });
});

test("a brick that returns during its rebuild serves what only it has", async () => {
  const cluster = await startWithData({ bricks: 5, timing, copyBytesPerSecondMax: 32 * 1024 });
  const brick = 5;
  await cluster.disk.fill(60, { through: brick });
  await cluster.takeDown(brick);
  await cluster.until(() => cluster.copiedBytes > 0);
  await cluster.run(2000);
  const { holders } = extentsOf(cluster).findLast((extent) => extent.holders.includes(brick))!;
  await cluster.takeDown(holders.find((holder) => holder !== brick)!);
  await cluster.boot(brick);
  await cluster.disk.verify({ through: brick, retry: true });
  assert.equal(recordOf(cluster, brick).moving, false);
});

test("no timer declares the last copy on an absent brick lost", async () => {
  const cluster = await startWithData({ bricks: 3, timing });
  const single = await cluster.volume("single", { copies: 1 });
  await single.writeText(1, 7, "precious", grainBytes);
  const [number] = copiesOf(cluster, 7) as [BrickNumber];
  const other = cluster.otherThan(number);
  await cluster.takeDown(number);
  await cluster.run(timing.permanentAfterMs + 15_000);
  assert.ok(cluster.copiedBytes > 0, "the rest is rebuilt");
  assert.equal(await cluster.answerTo(single.askRead(other, 7), 60_000), "fault: unavailable");
  assert.deepEqual(shardLosses(cluster.state), []);
  const removal = { number, lost: true };
  assert.match(await cluster.refusal("POST /v1/bricks/{number}/remove", removal), /accept-loss/);
  await cluster.bringBack(number);
  assert.equal(await single.readText(other, 7), "precious");
});

test("of two machines and a witness, the absent one keeps its vote and its replicas", async () => {
  const cluster = await startWithData({ bricks: 2, timing });
  await cluster.join({ witness: true });
  await cluster.until(() => Object.values(cluster.state.bricks).every(({ voter }) => voter));
  await cluster.takeDown(2);
  await cluster.run(timing.permanentAfterMs + 10_000);
  const { status, voter } = recordOf(cluster, 2);
  assert.deepEqual([status, voter], ["down", true]);
  assert.match((await downProblem(cluster)).advice, /or add 1 brick/);
  await cluster.bringBack(2);
  assert.equal(cluster.copiedBytes, 0);
  await cluster.disk.verify({ through: 2 });
});
