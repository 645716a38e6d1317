import assert from "node:assert/strict";
import { test } from "node:test";
import { lossChecksOf, shardLosses } from "../../../brick/cluster/losses.ts";
import { type BrickNumber, grainBytes, MiB } from "../../../brick/sizes.ts";
import { clusterGauges } from "../../../tools/endisk/server/metrics/brick-metrics.ts";
import { ClusterScene, keyOf } from "../rules/testing/cluster-scene.ts";
import { volumeName } from "../sim-cluster.ts";
import {
  call,
  eventTexts,
  healthAt,
  must,
  problemsAt,
  statusAt,
  untilProblems,
} from "../testing/status-scene.ts";

/** What operators and hosts see when more copies are lost than END can rebuild. */

const healOptions = { scrubPeriodMs: 1000, scrubBytesPerSecondMin: 64 * MiB };
const grainOne = `bytes ${grainBytes} to ${2 * grainBytes - 1}`;

/** Writes a whole grain through brick 1, and returns the bricks that have its chunk. */
async function writeGrain(scene: ClusterScene, grain: number, text: string) {
  await scene.write(1, grain, text, grainBytes);
  return scene.copiesOf(grain);
}

/** Flips a bit in each brick's copy of the chunk that begins with the text. */
async function rot(scene: ClusterScene, text: string, bricks: readonly BrickNumber[]) {
  for (const brick of bricks) scene.node(brick).store.checkpoint();
  await scene.run(1000);
  for (const brick of bricks) flipBit(scene, text, brick);
}

function flipBit(scene: ClusterScene, text: string, brick: BrickNumber): void {
  const { disk } = scene.cluster.world.machine(brick);
  for (const path of disk.paths().filter((name) => name.startsWith("log/"))) {
    const file = disk.file(path)!;
    const atBytes = file.read(0, file.sizeBytes).indexOf(text);
    if (atBytes < 0) continue;
    file.flipBit((atBytes + 100) * 8);
    return;
  }
  assert.fail(`brick ${brick} has no copy of "${text}"`);
}

async function restartAll(scene: ClusterScene): Promise<void> {
  const { bricks } = scene.cluster;
  for (const brick of bricks) scene.kill(brick);
  await scene.start(...bricks);
  await scene.until(() => bricks.every((brick) => scene.isLeased(brick)));
  await scene.cluster.settled();
}

async function lose(scene: ClusterScene, brick: BrickNumber): Promise<void> {
  scene.cluster.dismiss(brick);
  await scene.until(() => scene.isDown(brick));
}

async function refusalToRemove(scene: ClusterScene, at: BrickNumber, brick: BrickNumber) {
  const reply = await call(scene, at, (api) =>
    api("POST /v1/bricks/{number}/remove", { number: brick, lost: true }),
  );
  return reply.ok ? "removed" : reply.fault.message;
}

const snapshot = (scene: ClusterScene, digit: number, name: string) =>
  must(scene, 1, (api) =>
    api("POST /v1/snapshots", { id: String(digit).repeat(32), name, volumes: [volumeName] }),
  );

async function untilSaid(scene: ClusterScene, what: string): Promise<void> {
  await scene.run(7000);
  assert.deepEqual(
    (await problemsAt(scene, 1)).map((problem) => problem.what),
    [what],
  );
}

test("every brick reports lost data, across restarts, as long as the data is referenced", async () => {
  const scene = await ClusterScene.begin({ healOptions });
  await snapshot(scene, 1, "before");
  const holders = await writeGrain(scene, 1, "precious");
  await writeGrain(scene, 2, "neighbour");
  await snapshot(scene, 2, "after");
  await rot(scene, "precious", holders);
  const own = `volume disk0 has lost 64KiB for good, at ${grainOne}`;
  const past = `in snapshot after of volume disk0, ${grainOne} are lost for good`;
  const [problem] = await untilProblems(scene, 1, ["data_lost"]);
  assert.deepEqual([problem!.severity, problem!.what], ["critical", `${own}; ${past}`]);
  assert.match(
    problem!.advice,
    /^restore .* or overwrite or trim these bytes; delete that snapshot/,
  );

  await restartAll(scene);
  for (const brick of scene.cluster.bricks) {
    const { state, headline, dataIsSafe, problems } = await healthAt(scene, brick);
    assert.deepEqual([state, dataIsSafe, problems[0]!.what], ["critical", false, problem!.what]);
    assert.doesNotMatch(headline, /safe/);
    assert.equal(await scene.read(brick, 1), "fault: lost");
    assert.equal(await scene.read(brick, 2), "neighbour");
  }
  assert.equal(clusterGauges(scene.state).endisk_lost_chunks, 1);

  await scene.write(1, 1, "a part");
  await untilSaid(scene, `volume disk0 has lost 60KiB for good, at bytes 69632 to 131071; ${past}`);
  await scene.unmap(1, 1);
  await untilSaid(scene, past);
  await must(scene, 1, (api) => api("POST /v1/snapshots/{name}/delete", { name: "after" }));
  await untilProblems(scene, 1, [], 10_000);
  assert.equal((await healthAt(scene, 1)).dataIsSafe, true);
  assert.equal(eventTexts(scene, "data_lost").length, 1);
  await scene.until(() => eventTexts(scene, "loss_cleared").length === 1, 10_000);
  assert.equal(clusterGauges(scene.state).endisk_lost_chunks, 0);
});

for (const finder of ["a read", "garbage collection"]) {
  test(`chunks that disappear silently are found missing by ${finder}`, async () => {
    const scene = await ClusterScene.begin(finder === "a read" ? {} : { gcEveryMs: 500 });
    const holders = await writeGrain(scene, 1, "precious");
    await scene.run(5000);
    for (const brick of holders) scene.node(brick).store.chunks.drop(keyOf("precious", grainBytes));
    if (finder === "a read") assert.equal(await scene.read(1, 1), "fault: lost");
    else for (const text of ["old", "new"]) await writeGrain(scene, 2, text);
    await untilProblems(scene, 1, ["data_lost"], 20_000);
  });
}

test("a clone reports the loss of data shared with its origin until it overwrites it", async () => {
  const scene = await ClusterScene.begin({ healOptions });
  const holders = await writeGrain(scene, 1, "precious");
  await snapshot(scene, 1, "base");
  await must(scene, 1, (api) =>
    api("POST /v1/volumes/{name}/clone", { name: volumeName, as: "clone", snapshot: "base" }),
  );
  await must(scene, 1, (api) => api("POST /v1/snapshots/{name}/delete", { name: "base" }));
  await writeGrain(scene, 1, "overwritten");
  await rot(scene, "precious", holders);
  await untilProblems(scene, 1, ["data_lost"]);
  await untilSaid(scene, `volume clone has lost 64KiB for good, at ${grainOne}`);
  const written = scene.cluster
    .volumeAt(1, "clone")!
    .write(grainBytes, [Buffer.alloc(grainBytes, 1)]);
  assert.ok((await scene.cluster.world.complete(written, 10_000)).ok);
  await untilProblems(scene, 1, [], 10_000);
});

test("damage that was healed or that hit only garbage leaves the status ok", async () => {
  const scene = await ClusterScene.begin({ healOptions });
  const [holder] = await writeGrain(scene, 1, "healable");
  const holders = await writeGrain(scene, 2, "garbage");
  await writeGrain(scene, 2, "newer");
  await rot(scene, "healable", [holder!]);
  await scene.run(10_000);
  const [note] = (await healthAt(scene, 1)).problems;
  const what = `brick ${holder} has found 1 damaged chunk since it started, and healed 1`;
  assert.deepEqual([note!.severity, note!.what], ["info", what]);
  assert.equal(lossChecksOf(scene.state).round, 0);

  await rot(scene, "garbage", holders);
  await scene.run(30_000);
  const { state, dataIsSafe } = await healthAt(scene, 1);
  assert.deepEqual([state, dataIsSafe, shardLosses(scene.state)], ["ok", true, []]);
  const { round } = lossChecksOf(scene.state);
  assert.ok(round > 0 && round <= holders.length, "each brick asks once, however often it scrubs");
});

test("a damaged log is a warning until garbage collection has checked the brick's chunks", async () => {
  const scene = await ClusterScene.begin({ timing: { gcEveryMs: 30_000 } });
  const [holder] = await writeGrain(scene, 1, "precious");
  await writeGrain(scene, 2, "later");
  scene.kill(holder!);
  flipBit(scene, "precious", holder!);
  await scene.start(holder!);
  await untilProblems(scene, scene.otherThan(holder!), ["log_damaged"]);
  await untilProblems(scene, scene.otherThan(holder!), []);
  assert.equal(scene.copiesOf(1).length, 2);
});

test("the brick with the only good copy is removed only with --accept-loss", async () => {
  const scene = await ClusterScene.begin({ bricks: 4, healOptions, gcEveryMs: 3_600_000 });
  const [kept, lost] = await writeGrain(scene, 1, "precious");
  await lose(scene, lost!);
  await scene.run(3000);
  assert.match((await healthAt(scene, kept!)).headline, /is down. Your data is safe.$/);
  await rot(scene, "precious", [kept!]);
  await scene.run(5000);
  assert.equal((await healthAt(scene, kept!)).dataIsSafe, false);
  assert.match(await refusalToRemove(scene, kept!, lost!), /only good copy .*--accept-loss$/);

  await must(scene, kept!, (api) =>
    api("POST /v1/bricks/{number}/remove", { number: lost!, lost: true, acceptLoss: true }),
  );
  assert.equal((await healthAt(scene, kept!)).dataIsSafe, false);
  const [, removal] = await untilProblems(scene, kept!, ["data_lost", "brick_removed"]);
  assert.match(removal!.doing, /it cannot be completed: some data has no copy left$/);
  assert.equal(removal!.advice, "deal with the lost data first");
  // A deleted snapshot references the lost data until GC runs. That must not block the removal.
  await snapshot(scene, 1, "late");
  await scene.unmap(kept!, 1);
  await must(scene, 1, (api) => api("POST /v1/snapshots/{name}/delete", { name: "late" }));
  await untilProblems(scene, kept!, []);
});

test("single-copy data is unavailable while its brick is down, and lost on removal", async () => {
  const scene = await ClusterScene.begin({ bricks: 4, copies: 1 });
  await scene.write(4, 1, "single", grainBytes);
  const [holder] = scene.copiesOf(1);
  const [other, empty] = scene.cluster.bricks.filter((brick) => brick !== holder);
  await lose(scene, holder!);
  await scene.run(3000);
  const { state, detail, dataIsSafe } = await healthAt(scene, other!);
  assert.deepEqual([state, dataIsSafe], ["critical", false]);
  assert.equal(detail, "Some volumes cannot be read or written completely.");
  assert.match(await refusalToRemove(scene, other!, holder!), /it has the only copy of some data/);

  await scene.cluster.addVolume("whole", "2".repeat(32));
  await must(scene, other!, (api) =>
    api("POST /v1/bricks/{number}/remove", { number: holder!, lost: true, acceptLoss: true }),
  );
  const [problem] = await untilProblems(scene, other!, ["data_lost", "brick_removed"]);
  const { volumes } = await statusAt(scene, other!);
  assert.deepEqual(
    volumes.map(({ name, copiesMade }) => `${name} ${copiesMade}`),
    ["disk0 0", "whole 1"],
  );
  assert.equal(problem!.what, `volume disk0 has lost 64KiB for good, at ${grainOne}`);
  // After a restart, the primary knows of the loss only from the cluster state, and must recheck.
  await restartAll(scene);
  await scene.unmap(other!, 1);
  await untilProblems(scene, other!, []);
  await lose(scene, empty!);
  assert.equal(await refusalToRemove(scene, other!, empty!), "removed");
});

/** Starts five bricks, then stops the two that hold the replicas of the volume's shard. */
async function withoutShard(timing = {}) {
  const scene = await ClusterScene.begin({ bricks: 5, shardCount: 4, shardSpan: 1, timing });
  await scene.write(1, 1, "precious");
  await scene.run(3000);
  const [shard] = scene.state.volumes[volumeName]!.shards;
  const { members } = scene.shard(shard);
  scene.crash(...members);
  await scene.until(() => members.every((brick) => scene.isDown(brick)));
  return { scene, members, other: scene.otherThan(...members) };
}

test("the bricks of an unavailable shard are never declared lost automatically", async () => {
  const { scene, members, other } = await withoutShard({ permanentAfterMs: 10_000 });
  await scene.run(30_000);
  await scene.start(...members);
  assert.equal(await scene.read(other, 1), "precious");
});

test("a lost shard is reported with its volumes, and is reset once they are destroyed", async () => {
  const { scene, members, other } = await withoutShard();
  for (const brick of members) {
    scene.cluster.gone.set(brick, 0);
    await must(scene, other, (api) =>
      api("POST /v1/bricks/{number}/remove", { number: brick, lost: true, acceptLoss: true }),
    );
  }
  await scene.run(20_000);
  const [problem] = await problemsAt(scene, other);
  assert.match(problem!.what, /^volume disk0 and its snapshots have lost data for good/);
  assert.equal(await scene.read(other, 1), "fault: lost");
  assert.equal(eventTexts(scene, "data_lost").length, 1);
  // Four consecutive new volumes would normally use every shard, including the lost one.
  for (const digit of "1234") {
    await scene.cluster.addVolume(`new${digit}`, digit.repeat(32));
    await scene.until(() => scene.cluster.volumeAt(other, `new${digit}`) !== undefined);
    const written = scene.cluster.volumeAt(other, `new${digit}`)!.write(0, [Buffer.alloc(512, 1)]);
    assert.ok((await scene.cluster.world.complete(written, 60_000)).ok);
  }
  await scene.cluster.destroyVolume(volumeName);
  await untilProblems(scene, other, []);
  await scene.cluster.settled();
});

test("if all replicas of a shard lose the same record, status names the volumes affected", async () => {
  const scene = await ClusterScene.begin({ shardCount: 4, shardSpan: 1 });
  const texts = ["first", "precious", "second", "third"];
  for (const [grain, text] of texts.entries()) await scene.write(1, grain, text);
  const [shard] = scene.state.volumes[volumeName]!.shards;
  const { members } = scene.shard(shard);
  for (const brick of members) scene.kill(brick);
  for (const brick of members) flipBit(scene, "precious", brick);
  // Restart twice: the second start loads a checkpoint and skips the damaged part of the log.
  for (const brick of members) {
    await scene.start(brick);
    await scene.run(2000);
    scene.kill(brick);
  }
  await scene.start(...members);
  await scene.run(70_000);
  assert.equal(await scene.answerTo(scene.askRead(1, 2), 1000), null, "never zeros");
  const [problem] = await problemsAt(scene, 1);
  assert.match(problem!.doing, /every replica that is left is damaged or incomplete$/);
  assert.match(problem!.advice, /restore disk0 from backups/);
  await scene.cluster.destroyVolume(volumeName);
  await scene.until(() => scene.shard(shard).restartedIn !== undefined);
  await scene.cluster.settled();
});
