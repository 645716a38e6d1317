import assert from "node:assert/strict";
import { test } from "node:test";
import { lossChecksOf, shardLosses } from "../../../brick/cluster/losses.ts";
import { mapReplicaMessage } from "../../../brick/map/replica/replica-messages.ts";
import { type BrickNumber, grainBytes, MiB } from "../../../brick/sizes.ts";
import { clusterGauges } from "../../../tools/endisk/server/metrics/brick-metrics.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { flipBit, rot } from "../testing/bit-flips.ts";
import { copiesOf, keyOf } from "../testing/replication.ts";
import { eventTexts, healthAt, problemsAt, statusAt, untilProblems } from "../testing/status.ts";

/** What operators and hosts see when more copies are lost than END can rebuild. */

const healOptions = { scrubPeriodMs: 1000, scrubBytesPerSecondMin: 64 * MiB };
const grainOne = `bytes ${grainBytes} to ${2 * grainBytes - 1}`;

/** Writes a whole grain through brick 1, and returns the bricks that have its chunk. */
async function writeGrain(cluster: SimCluster, grain: number, text: string) {
  await cluster.disk.writeText(1, grain, text, grainBytes);
  return copiesOf(cluster, grain);
}

async function restartAll(cluster: SimCluster): Promise<void> {
  const { bricks } = cluster;
  cluster.kill(...bricks);
  await cluster.boot(...bricks);
  await cluster.until(() => bricks.every((brick) => cluster.isLeased(brick)));
  await cluster.settled();
}

async function lose(cluster: SimCluster, brick: BrickNumber): Promise<void> {
  cluster.dismiss(brick);
  await cluster.until(() => cluster.isDown(brick));
}

async function refusalToRemove(cluster: SimCluster, at: BrickNumber, brick: BrickNumber) {
  const reply = await cluster
    .at(at)
    .ask("POST /v1/bricks/{number}/remove", { number: brick, lost: true });
  return reply.ok ? "removed" : reply.fault.message;
}

async function untilSaid(cluster: SimCluster, what: string): Promise<void> {
  await cluster.run(7000);
  assert.deepEqual(
    (await problemsAt(cluster, 1)).map((problem) => problem.what),
    [what],
  );
}

test("every brick reports lost data, across restarts, as long as the data is referenced", async () => {
  const cluster = await SimCluster.start({ healOptions });
  await cluster.snapshot("before");
  const holders = await writeGrain(cluster, 1, "precious");
  await writeGrain(cluster, 2, "neighbour");
  await cluster.snapshot("after");
  await rot(cluster, "precious", holders);
  const own = `volume disk0 has lost 64KiB for good, at ${grainOne}`;
  const past = `in snapshot after of volume disk0, ${grainOne} are lost for good`;
  const [problem] = await untilProblems(cluster, 1, ["data_lost"]);
  assert.deepEqual([problem!.severity, problem!.what], ["critical", `${own}; ${past}`]);
  assert.match(
    problem!.advice,
    /^restore .* or overwrite or trim these bytes; delete that snapshot/,
  );

  await restartAll(cluster);
  for (const brick of cluster.bricks) {
    const { state, headline, dataIsSafe, problems } = await healthAt(cluster, brick);
    assert.deepEqual([state, dataIsSafe, problems[0]!.what], ["critical", false, problem!.what]);
    assert.doesNotMatch(headline, /safe/);
    assert.equal(await cluster.disk.readText(brick, 1), "fault: lost");
    assert.equal(await cluster.disk.readText(brick, 2), "neighbour");
  }
  assert.equal(clusterGauges(cluster.state).endisk_lost_chunks, 1);

  await cluster.disk.writeText(1, 1, "a part");
  await untilSaid(
    cluster,
    `volume disk0 has lost 60KiB for good, at bytes 69632 to 131071; ${past}`,
  );
  await cluster.disk.unmapText(1, 1);
  await untilSaid(cluster, past);
  await cluster.at(1).api("POST /v1/snapshots/{name}/delete", { name: "after" });
  await untilProblems(cluster, 1, [], 10_000);
  assert.equal((await healthAt(cluster, 1)).dataIsSafe, true);
  assert.equal(eventTexts(cluster, "data_lost").length, 1);
  await cluster.until(() => eventTexts(cluster, "loss_cleared").length === 1, 10_000);
  assert.equal(clusterGauges(cluster.state).endisk_lost_chunks, 0);
});

for (const finder of ["a read", "garbage collection"]) {
  test(`chunks that disappear silently are found missing by ${finder}`, async () => {
    const cluster = await SimCluster.start(finder === "a read" ? {} : { gcEveryMs: 500 });
    const holders = await writeGrain(cluster, 1, "precious");
    await cluster.run(5000);
    for (const brick of holders)
      cluster.node(brick).store.chunks.drop(keyOf("precious", grainBytes));
    if (finder === "a read") assert.equal(await cluster.disk.readText(1, 1), "fault: lost");
    else for (const text of ["old", "new"]) await writeGrain(cluster, 2, text);
    await untilProblems(cluster, 1, ["data_lost"], 20_000);
  });
}

test("a clone reports the loss of data shared with its origin until it overwrites it", async () => {
  const cluster = await SimCluster.start({ healOptions });
  const holders = await writeGrain(cluster, 1, "precious");
  await cluster.snapshot("base");
  await cluster
    .at(1)
    .api("POST /v1/volumes/{name}/clone", { name: volumeName, as: "clone", snapshot: "base" });
  await cluster.at(1).api("POST /v1/snapshots/{name}/delete", { name: "base" });
  await writeGrain(cluster, 1, "overwritten");
  await rot(cluster, "precious", holders);
  await untilProblems(cluster, 1, ["data_lost"]);
  await untilSaid(cluster, `volume clone has lost 64KiB for good, at ${grainOne}`);
  await cluster.disk.expectIn("clone").write(grainBytes, grainBytes);
  await untilProblems(cluster, 1, [], 10_000);
});

test("damage that was healed or that hit only garbage leaves the status ok", async () => {
  const cluster = await SimCluster.start({ healOptions });
  const [holder] = await writeGrain(cluster, 1, "healable");
  const holders = await writeGrain(cluster, 2, "garbage");
  // The second write makes the chunk shared, so that it stays until a sweep.
  await writeGrain(cluster, 2, "garbage");
  await writeGrain(cluster, 2, "newer");
  await rot(cluster, "healable", [holder!]);
  await cluster.run(10_000);
  const [note] = (await healthAt(cluster, 1)).problems;
  const what = `brick ${holder} has found 1 damaged chunk since it started, and healed 1`;
  assert.deepEqual([note!.severity, note!.what], ["info", what]);
  assert.equal(lossChecksOf(cluster.state).round, 0);

  await rot(cluster, "garbage", holders);
  await cluster.run(30_000);
  const { state, dataIsSafe } = await healthAt(cluster, 1);
  assert.deepEqual([state, dataIsSafe, shardLosses(cluster.state)], ["ok", true, []]);
  const { round } = lossChecksOf(cluster.state);
  assert.ok(round > 0 && round <= holders.length, "each brick asks once, however often it scrubs");
});

test("a damaged log is a warning until garbage collection has checked the brick's chunks", async () => {
  const cluster = await SimCluster.start({ timing: { gcEveryMs: 30_000 } });
  const [holder] = await writeGrain(cluster, 1, "precious");
  await writeGrain(cluster, 2, "later");
  cluster.kill(holder!);
  flipBit(cluster, "precious", holder!);
  await cluster.boot(holder!);
  await untilProblems(cluster, cluster.otherThan(holder!), ["log_damaged"]);
  await untilProblems(cluster, cluster.otherThan(holder!), []);
  assert.equal(copiesOf(cluster, 1).length, 2);
});

test("the brick with the only good copy is removed only with --accept-loss", async () => {
  const cluster = await SimCluster.start({ bricks: 4, healOptions, gcEveryMs: 3_600_000 });
  const [kept, lost] = await writeGrain(cluster, 1, "precious");
  await lose(cluster, lost!);
  await cluster.run(3000);
  assert.match((await healthAt(cluster, kept!)).headline, /is down. Your data is safe.$/);
  await rot(cluster, "precious", [kept!]);
  await cluster.run(5000);
  assert.equal((await healthAt(cluster, kept!)).dataIsSafe, false);
  assert.match(await refusalToRemove(cluster, kept!, lost!), /only good copy .*--accept-loss$/);

  await cluster
    .at(kept!)
    .api("POST /v1/bricks/{number}/remove", { number: lost!, lost: true, acceptLoss: true });
  assert.equal((await healthAt(cluster, kept!)).dataIsSafe, false);
  const [, removal] = await untilProblems(cluster, kept!, ["data_lost", "brick_removed"]);
  assert.match(removal!.doing, /it cannot be completed: some data has no copy left$/);
  assert.equal(removal!.advice, "deal with the lost data first");
  // A deleted snapshot references the lost data until GC runs. That must not block the removal.
  await cluster.snapshot("late");
  await cluster.disk.unmapText(kept!, 1);
  await cluster.at(1).api("POST /v1/snapshots/{name}/delete", { name: "late" });
  await untilProblems(cluster, kept!, []);
});

test("single-copy data is unavailable while its brick is down, and lost on removal", async () => {
  const cluster = await SimCluster.start({ bricks: 4, copies: 1 });
  await cluster.disk.writeText(4, 1, "single", grainBytes);
  const [holder] = copiesOf(cluster, 1);
  const [other, empty] = cluster.bricks.filter((brick) => brick !== holder);
  await lose(cluster, holder!);
  await cluster.run(3000);
  const { state, detail, dataIsSafe } = await healthAt(cluster, other!);
  assert.deepEqual([state, dataIsSafe], ["critical", false]);
  assert.equal(detail, "Some volumes cannot be read or written completely.");
  assert.match(
    await refusalToRemove(cluster, other!, holder!),
    /it has the only copy of some data/,
  );

  await cluster.addVolume("whole", "2".repeat(32));
  const removal = { number: holder!, lost: true, acceptLoss: true, dryRun: true };
  const foreseen = await cluster.at(other!).api("POST /v1/bricks/{number}/remove", removal);
  assert.match(JSON.stringify(foreseen), /"losses":.*it has the only copy of some data.*"events"/);
  await cluster
    .at(other!)
    .api("POST /v1/bricks/{number}/remove", { number: holder!, lost: true, acceptLoss: true });
  const [problem] = await untilProblems(cluster, other!, ["data_lost", "brick_removed"]);
  const { volumes } = await statusAt(cluster, other!);
  assert.deepEqual(
    volumes.map(({ name, copiesMade }) => `${name} ${copiesMade}`),
    ["disk0 0", "whole 1"],
  );
  assert.equal(problem!.what, `volume disk0 has lost 64KiB for good, at ${grainOne}`);
  // After a restart, the primary knows of the loss only from the cluster state, and must recheck.
  await restartAll(cluster);
  await cluster.disk.unmapText(other!, 1);
  await untilProblems(cluster, other!, []);
  await lose(cluster, empty!);
  assert.equal(await refusalToRemove(cluster, other!, empty!), "removed");
});

/** Starts five bricks. Two of them, the `members`, hold the replicas of the volume's only shard. */
async function withShard(timing = {}) {
  const cluster = await SimCluster.start({ bricks: 5, shardCount: 4, shardSpan: 1, timing });
  await cluster.disk.writeText(1, 1, "precious");
  await cluster.run(3000);
  const [shard] = cluster.state.volumes[volumeName]!.shards;
  const { members } = cluster.shard(shard);
  return { cluster, shard, members, other: cluster.otherThan(...members) };
}

async function withoutShard(timing = {}) {
  const scene = await withShard(timing);
  await scene.cluster.takeDown(...scene.members);
  return scene;
}

test("the bricks of an unavailable shard are never declared lost automatically", async () => {
  const { cluster, members, other } = await withoutShard({
    silentAfterMs: 5000,
    permanentAfterMs: 10_000,
  });
  await cluster.run(30_000);
  await cluster.boot(...members);
  assert.equal(await cluster.disk.readText(other, 1), "precious");
});

async function giveUp(cluster: SimCluster, at: BrickNumber, bricks: readonly BrickNumber[]) {
  for (const number of bricks) {
    cluster.gone.set(number, 0);
    const removal = { number, lost: true, acceptLoss: true };
    await cluster.at(at).api("POST /v1/bricks/{number}/remove", removal);
  }
  await cluster.run(20_000);
}

type ShardScene = Awaited<ReturnType<typeof withShard>>;

/** Loses both members, the second before it has reached the stand-in. Returns that stand-in. */
async function loseBesideStandIn({ cluster, shard, members, other }: ShardScene) {
  const [first, second] = members as [BrickNumber, BrickNumber];
  cluster.lose(second, mapReplicaMessage.type);
  await cluster.takeDown(first);
  await cluster.until(() => cluster.shard(shard).candidates.length > 0);
  const [standIn] = cluster.shard(shard).candidates;
  await cluster.takeDown(second);
  cluster.lose(null);
  await giveUp(cluster, other, members);
  return standIn!;
}

test("a stand-in that has never heard from its primary recovers no empty shard", async () => {
  const scene = await withShard();
  const { cluster, shard, other } = scene;
  await loseBesideStandIn(scene);
  assert.equal(await cluster.answerTo(cluster.disk.askRead(other, 1), 1000), null, "never zeros");
  const [problem] = await problemsAt(cluster, other);
  assert.match(problem!.advice, /restore disk0 from backups/);
  await cluster.destroyVolume(volumeName);
  await cluster.until(() => cluster.shard(shard).restartedIn !== undefined);
});

test("a stand-in that held the shard while it was empty recovers no empty shard", async () => {
  const cluster = await SimCluster.start({ bricks: 5, shardCount: 4, shardSpan: 1 });
  const disk = await cluster.volume("late");
  await disk.writeText(1, 1, "precious");
  await cluster.run(3000);
  const [shard] = cluster.state.volumes.late!.shards;
  const { members } = cluster.shard(shard);
  const former = cluster.otherThan(...members);
  const { accepted, lastOp } = cluster.node(former).map.log.get(shard!)!.metadata;
  assert.ok(accepted > 0 && lastOp === 0, "the shard moved on before its first write");
  // A draining brick is never chosen to stand in.
  for (const number of [4, 5]) await cluster.api("POST /v1/bricks/{number}/drain", { number });
  assert.equal(await loseBesideStandIn({ cluster, shard, members, other: former }), former);
  assert.equal(await cluster.answerTo(disk.askRead(former, 1), 1000), null, "never zeros");
});

test("a lost shard is reported with its volumes, and is reset once they are destroyed", async () => {
  const { cluster, members, other } = await withoutShard();
  await giveUp(cluster, other, members);
  const [problem] = await problemsAt(cluster, other);
  assert.match(problem!.what, /^volume disk0 and its snapshots have lost data for good/);
  assert.equal(await cluster.disk.readText(other, 1), "fault: lost");
  assert.equal(eventTexts(cluster, "data_lost").length, 1);
  // Four consecutive new volumes would normally use every shard, including the lost one.
  for (const digit of "1234") {
    await (await cluster.volume(`new${digit}`)).write(0, 512, { through: other });
  }
  await cluster.destroyVolume(volumeName);
  await untilProblems(cluster, other, []);
  await cluster.settled();
});

test("if all replicas of a shard lose the same record, status names the volumes affected", async () => {
  const cluster = await SimCluster.start({ shardCount: 4, shardSpan: 1 });
  const texts = ["first", "precious", "second", "third"];
  for (const [grain, text] of texts.entries()) await cluster.disk.writeText(1, grain, text);
  const [shard] = cluster.state.volumes[volumeName]!.shards;
  const { members } = cluster.shard(shard);
  cluster.kill(...members);
  for (const brick of members) flipBit(cluster, "precious", brick);
  // Restart twice: the second start loads a checkpoint and skips the damaged part of the log.
  for (const brick of members) {
    await cluster.boot(brick);
    await cluster.run(2000);
    cluster.kill(brick);
  }
  await cluster.boot(...members);
  await cluster.run(70_000);
  assert.equal(await cluster.answerTo(cluster.disk.askRead(1, 2), 1000), null, "never zeros");
  const [problem] = await problemsAt(cluster, 1);
  assert.match(problem!.doing, /every replica that is left is damaged or incomplete$/);
  assert.match(problem!.advice, /restore disk0 from backups/);
  await cluster.destroyVolume(volumeName);
  await cluster.until(() => cluster.shard(shard).restartedIn !== undefined);
  await cluster.settled();
});

for (const role of ["primary", "backup replica"]) {
  test(`if a ${role} stays dead and the other log is damaged, status names a way on`, async () => {
    const cluster = await SimCluster.start();
    await cluster.disk.fill(8);
    await cluster.disk.writeText(1, 8, "acknowledged");
    await cluster.settled();
    const { primary, members } = cluster.shard(cluster.state.volumes[volumeName]!.shards[0]);
    const backup = members.find((brick) => brick !== primary)!;
    const [dead, harmed] = role === "primary" ? [primary, backup] : [backup, primary];
    cluster.sicken(dead, 1000, 1000);
    cluster.disk.askWrite(primary, 9, "under way");
    await cluster.run(10);
    cluster.crash(...cluster.bricks);
    flipBit(cluster, "under way", harmed);
    await cluster.boot(...cluster.bricks.filter((brick) => brick !== dead));
    await cluster.run(20_000);
    assert.equal(await cluster.answerTo(cluster.disk.askRead(harmed, 8), 1000), null);
    const [down, unhealed] = await problemsAt(cluster, harmed);
    assert.match(down!.advice, new RegExp(`endisk brick remove ${dead} --lost --accept-loss`));
    assert.equal(unhealed!.code, "damage_unhealed");
    const removal = { number: dead, lost: true, acceptLoss: true };
    assert.ok((await cluster.at(harmed).ask("POST /v1/bricks/{number}/remove", removal)).ok);
    await cluster.run(60_000);
    await untilProblems(cluster, harmed, []);
    await cluster.disk.verify({ through: harmed });
  });
}
