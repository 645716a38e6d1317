import assert from "node:assert/strict";
import { test } from "node:test";
import { type BrickNumber, grainBytes } from "../../../brick/sizes.ts";
import { ExpelledError } from "../../../control/membership/expulsion.ts";
import { messageType } from "../../formats/message-table.ts";
import { askedCount, sized } from "../../tiers/run-size.ts";
import { KnownDisk } from "../engine/known-disk.ts";
import { copyDisk, isKnownToBeOld } from "../engine/older-copies.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { eventTexts, problemsAt, untilProblems } from "../testing/status.ts";
import { forceWithCrash, outages } from "./force-quorum-scene.ts";

/** A number in ENDISK_TEST_SIZE cuts the power before every step, not only before a few. */
const isThorough = askedCount !== undefined;

for (const outage of outages) {
  test(`force-quorum with ${outage.name} bricks left survives a power cut`, async () => {
    const { steps, wrong } = await forceWithCrash(outage, 1, null);
    assert.equal(wrong, null);
    assert.ok(steps > 20);
    // Sample early steps for the power cuts, because those steps rewrite Raft's files.
    const all = Array.from({ length: steps }, (_, at) => at + 1);
    for (const step of isThorough ? all : sized({ gate: [5], release: [2, 5, 19] })) {
      const role = step % 2 === 0 || outage.lost.length < 3 ? "all" : "subject";
      assert.equal((await forceWithCrash(outage, 1, { role, step })).wrong, null);
    }
  });
}

async function refusal(cluster: SimCluster, at: BrickNumber, lost: number[], acceptLoss = true) {
  const reply = await cluster.at(at).ask("POST /v1/force-quorum", { lost, acceptLoss });
  return reply.ok ? "done" : reply.fault.message;
}

const forceAt = (cluster: SimCluster, at: BrickNumber, lost: number[]) =>
  cluster.at(at).api("POST /v1/force-quorum", { lost, acceptLoss: true });

test("status recommends force-quorum, which lists its risks and refuses wrong bricks", async () => {
  const cluster = await SimCluster.start({ bricks: 5 });
  await cluster.disk.writeText(1, 1, "data");
  cluster.crash(1);
  await cluster.run(5000);
  assert.match(await refusal(cluster, 5, [1]), /there is a quorum/);
  cluster.crash(2, 3);
  // A brick that restarts without a quorum has its Raft log, but no applied state.
  cluster.kill(4);
  await cluster.boot(4);
  const status = await cluster.at(4).ask("GET /v1/status");
  assert.match(status.ok ? "" : status.fault.message, /`endisk force-quorum --lost 1 2 3`/);
  assert.match(status.ok ? "" : status.fault.message, /missed a rotation.*force-quorum/);
  assert.match(
    await refusal(cluster, 4, [1, 2]),
    /brick 3 cannot be reached either.*--lost 1 2 3$/,
  );
  assert.match(await refusal(cluster, 4, [1, 2, 3, 5]), /brick 5 can still be reached/);
  assert.match(await refusal(cluster, 4, [1, 2, 3, 9]), /brick 9 is no member/);
  const risks = await refusal(cluster, 4, [1, 2, 3], false);
  assert.match(risks, /gives up bricks 1, 2, 3 for good.*disk0.*--accept-loss$/s);
  for (const at of [4, 5]) {
    const fields = { lost: [1, 2, 3], acceptLoss: true, dryRun: true };
    const foreseen = JSON.stringify(await cluster.at(at).api("POST /v1/force-quorum", fields));
    assert.match(foreseen, /"losses":\["the cluster gives up bricks 1, 2, 3 for good".*disk0/);
  }
  await cluster.boot(1, 2, 3);
  assert.equal(await cluster.disk.readText(5, 1), "data");
  assert.deepEqual(eventTexts(cluster, "quorum_forced"), []);
});

test("force-quorum warns of data that is under-replicated since an earlier loss", async () => {
  const cluster = await SimCluster.start();
  await cluster.disk.writeText(1, 1, "data", grainBytes);
  cluster.dismiss(3);
  await cluster.until(() => cluster.isDown(3));
  cluster.lose(1, messageType.chunkCopy);
  cluster.lose(2, messageType.chunkCopy);
  await cluster
    .at(1)
    .api("POST /v1/bricks/{number}/remove", { number: 3, lost: true, acceptLoss: true });
  await cluster.run(5000);
  cluster.crash(1);
  await cluster.run(5000);
  assert.match(await refusal(cluster, 2, [1], false), /Volume disk0 may have had all copies/);
});

test("a brick that restarts without a quorum still knows the API tokens", async () => {
  const cluster = await SimCluster.start();
  await cluster.at(1).api("POST /v1/api-tokens", { name: "robot", role: "admin" });
  await cluster.run(1000);
  cluster.crash(1, 3);
  cluster.kill(2);
  await cluster.boot(2);
  const { items } = await cluster.at(2).api("GET /v1/api-tokens");
  assert.deepEqual(
    items.map(({ name }) => name),
    ["robot"],
  );
});

test("force-quorum keeps the newest Raft log among the survivors", async () => {
  const cluster = await SimCluster.start({ bricks: 5, copies: 4 });
  cluster.crash(4);
  await cluster.addVolume("newest", "1".repeat(32));
  await cluster.run(1000);
  cluster.crash(1, 2, 3);
  await cluster.boot(4);
  await forceAt(cluster, 4, [1, 2, 3]);
  await cluster.until(() => cluster.volumeAt(4, "newest") !== undefined);
});

test("force-quorum does not reuse a snapshot generation that the surviving Raft log lacks", async () => {
  const cluster = await SimCluster.start({ bricks: 2 });
  await cluster.disk.writeText(1, 1, "old");
  await cluster.run(2000);
  cluster.lose(1, messageType.raft);
  // Brick 2 gets the map changes after the snapshot, but not the snapshot's Raft entry.
  await cluster
    .at(1)
    .api("POST /v1/snapshots", { id: "1".repeat(32), name: "unseen", volumes: [volumeName] });
  await cluster.disk.writeText(1, 1, "new");
  cluster.dismiss(1);
  await forceAt(cluster, 2, [1]);

  assert.equal(await cluster.disk.readText(2, 1), "new");
  await cluster
    .at(2)
    .api("POST /v1/snapshots", { id: "3".repeat(32), name: "later", volumes: [volumeName] });
  await cluster.disk.writeText(2, 1, "newer");
  await cluster
    .at(2)
    .api("POST /v1/volumes/{name}/rollback", { name: volumeName, snapshot: "later", force: true });
  assert.equal(await cluster.disk.readText(2, 1), "new");
});

test("after force-quorum, a new volume does not inherit the data of a forgotten volume", async () => {
  // All volumes share one shard, so brick 2 gets the data of a volume that it never hears of.
  const cluster = await SimCluster.start({ bricks: 2, shardCount: 1 });
  await cluster.run(2000);
  cluster.lose(1, messageType.raft);
  await cluster.addVolume("unseen", "1".repeat(32));
  await new KnownDisk(cluster, "unseen").write(0, 512);
  cluster.dismiss(1);
  await forceAt(cluster, 2, [1]);
  await (await cluster.volume("fresh")).verifyRange(0, 512);
});

test("force-quorum names the volumes whose first use the survivors may have missed", async () => {
  const cluster = await SimCluster.start({ bricks: 2 });
  await cluster.disk.writeText(1, 0, "used");
  await cluster.addVolume("unseen", "1".repeat(32));
  await cluster.run(2000);
  cluster.lose(1, messageType.raft);
  const by = { brick: 1, boot: 1 };
  await cluster.submit({ type: "attach", uuid: "1".repeat(32), ...by, expectEpoch: 0, by });
  cluster.dismiss(1);
  assert.match(await refusal(cluster, 2, [1], false), /has heard that unseen had been used.*empty/);
});

test("an old majority that returns after force-quorum is expelled and reported", async () => {
  const cluster = await SimCluster.start({ copies: 3 });
  await cluster.disk.writeText(1, 1, "before");
  cluster.crash(1, 3);
  await forceAt(cluster, 2, [1, 3]);
  await cluster.disk.writeText(2, 1, "after");
  cluster.kill(2);
  await cluster.boot(2);
  await cluster.run(120_000);

  // The old majority forms its own quorum, removes the survivor and stops contacting it.
  cluster.isolate(2);
  await cluster.boot(1, 3);
  await cluster.disk.writeText(1, 1, "astray");
  await cluster.until(() => cluster.node(1).control.state().bricks[2]!.status === "down");
  await cluster
    .at(1)
    .api("POST /v1/bricks/{number}/remove", { number: 2, lost: true, acceptLoss: true });
  await cluster.run(120_000);
  cluster.world.isBug = ({ reason }) => !String(reason).includes("was given up by");
  cluster.heal();
  await cluster.until(() => cluster.nodes.size === 1, 5000);
  await cluster.run(2000);
  assert.equal(await cluster.disk.readText(2, 1), "after");
  const problem = (await problemsAt(cluster, 2)).find(({ code }) => code === "split_brain");
  assert.match(problem!.what, /^brick [13] has run again, though it was removed/);

  cluster.isolate(2);
  const failures: unknown[] = [];
  cluster.onStartFailure = (_brick, error) => failures.push(error);
  for (const brick of [1, 3]) cluster.start(brick);
  await cluster.run(5000);
  assert.deepEqual(
    failures.map((error) => error instanceof ExpelledError),
    [true, true],
  );
});

async function forceBothSides(): Promise<SimCluster> {
  const cluster = await SimCluster.start({ copies: 3 });
  cluster.crash(3);
  cluster.isolate(1);
  await cluster.run(5000);
  await forceAt(cluster, 1, [2, 3]);
  await forceAt(cluster, 2, [1, 3]);
  cluster.heal();
  return cluster;
}

test("if both sides of a partition force a quorum, both report a split brain", async () => {
  const cluster = await forceBothSides();
  for (const brick of [1, 2])
    await untilProblems(cluster, brick, ["too_few_bricks", "split_brain"]);
});

test("an expelled brick that runs on after its report is reported again", async () => {
  const cluster = await forceBothSides();
  await cluster.run(30_000);
  cluster.crash(1);
  await cluster.run(11 * 60_000);
  assert.equal(eventTexts(cluster, "split_brain").length, 2);
});

test("a returning lost brick cannot expel a survivor that runs from an old disk image", async () => {
  const cluster = await SimCluster.start({ bricks: 2 });
  const copy = copyDisk(cluster, 2);
  await cluster.disk.writeText(1, 1, "given up");
  await cluster.until(() => isKnownToBeOld(cluster, copy));
  cluster.crash(1, 2);
  copy.putOn();
  await cluster.boot(2);
  await forceAt(cluster, 2, [1]);
  await cluster.disk.writeText(2, 1, "after");
  const { isBug } = cluster.world;
  cluster.world.isBug = (crash) => crash.brick !== 1 && isBug(crash);
  cluster.start(1);
  await cluster.run(15_000);
  assert.equal(await cluster.answerTo(cluster.disk.askRead(2, 1)), "after");
  assert.deepEqual([...cluster.nodes.keys()], [2]);
});

test("with one voter lost and another reverted, force-quorum keeps every write", async () => {
  const cluster = await SimCluster.start({ bricks: 4, copies: 3 });
  const copy = copyDisk(cluster, 2);
  await cluster.disk.writeText(1, 1, "after the image");
  await cluster.until(() => isKnownToBeOld(cluster, copy));
  cluster.dismiss(3);
  cluster.crash(2);
  copy.putOn();
  cluster.start(2);
  await cluster.run(30_000);
  // Brick 2 has forgotten its votes, so it must not help to elect a leader.
  for (const brick of [1, 2, 4]) {
    const status = await cluster.at(brick).ask("GET /v1/status");
    const advice = /Brick 2 started from an older copy.*`endisk force-quorum --lost 3`/;
    assert.match(status.ok ? "" : status.fault.message, advice);
  }
  await forceAt(cluster, 2, [3]);
  for (const brick of [1, 2, 4])
    assert.equal(await cluster.disk.readText(brick, 1), "after the image");
  await untilProblems(cluster, 1, []);
});
