import assert from "node:assert/strict";
import { test } from "node:test";
import { defaultTiming } from "../../../control/membership/membership.ts";
import { TestCluster } from "../../../control/state/testing/test-cluster.ts";
import { messageType } from "../../formats/message-table.ts";
import { shortOfCopies } from "../engine/copies.ts";
import { ClusterScene } from "./testing/cluster-scene.ts";

/** View changes when bricks go down and return. */

test("rolling restarts copy nothing if each is shorter than the map rebuild delay", async () => {
  const scene = await ClusterScene.begin({ bricks: 4, shardCount: 2 });
  for (let grain = 0; grain < 6; grain += 1) {
    await scene.write(1, grain, `small ${grain}`);
    await scene.write(1, grain + 1024, `large ${grain}`, 64 * 1024);
  }
  for (const brick of scene.cluster.bricks) {
    scene.crash(brick);
    await scene.until(() => scene.cluster.nodes.size > 0 && scene.isDown(brick));
    await scene.run(2000);
    await scene.start(brick);
    await scene.until(() => !scene.isDown(brick));
  }
  await scene.cluster.settled();
  assert.equal(scene.transferBytes, 0);
  assert.equal(scene.cluster.copiedBytes, 0);
  for (const grain of [0, 5, 1024, 1029]) {
    const text = `${grain < 1024 ? "small" : "large"} ${grain % 1024}`;
    assert.deepEqual(await scene.readEverywhere(grain), new Set([text]));
  }
});

for (const role of ["primary", "backup replica"]) {
  test(`a ${role} that was away for two minutes catches up on the changes alone`, async () => {
    const { transferAfterMs } = defaultTiming;
    const scene = await ClusterScene.begin({ timing: { transferAfterMs } });
    for (let grain = 0; grain < 100; grain += 1) await scene.write(1, grain, "before");
    const { members, primary } = scene.shard();
    const away = members.find((brick) => (brick === primary) === (role === "primary"))!;
    scene.crash(away);
    await scene.until(() => scene.isDown(away));
    const written = [3, 40, 41, 200];
    for (const grain of written) await scene.write(scene.otherThan(away), grain, "meanwhile");
    await scene.run(120_000);
    await scene.start(away);
    await scene.until(() => scene.cluster.isWhole() && scene.shard().members.includes(away));
    const nodes = [...scene.cluster.nodes.values()];
    const read = nodes.reduce((sum, { map }) => sum + map.counters.transferReadRecords, 0);
    assert.ok(read >= written.length && read <= 2 * written.length, `${read} records were read`);
    assert.deepEqual(await scene.readEverywhere(40), new Set(["meanwhile"]));
  });
}

test("a new primary reads its shard once, for both repair and the count of hidden bytes", async () => {
  const scene = await ClusterScene.begin({ timing: { transferAfterMs: 600_000 } });
  // More than a page of the walk.
  const recordCount = 300;
  for (let grain = 0; grain < recordCount; grain += 1) await scene.write(1, grain, "before");
  await scene.run(5000);
  const { members, primary } = scene.shard();
  const { table } = scene.node(members.find((brick) => brick !== primary)!).map;
  const before = table.scannedCount;
  scene.crash(primary);
  await scene.until(() => scene.isDown(primary));
  await scene.run(10_000);
  assert.equal(table.scannedCount - before, recordCount);
});

test("while a brick is down, new writes still get all their copies immediately", async () => {
  const scene = await ClusterScene.begin();
  const { members, primary } = scene.shard();
  const away = members.find((brick) => brick !== primary)!;
  const leader = scene.otherThan(away);
  await scene.write(leader, 1, "before");
  scene.crash(away);
  await scene.until(() => scene.isDown(away));
  await scene.write(leader, 2, "small");
  await scene.write(leader, 3, "large", 64 * 1024);
  const { members: now, candidates } = scene.shard();
  assert.equal([...now, ...candidates].length, 2);
  for (const grain of [2, 3]) assert.equal(scene.copiesOf(grain).length, 2);
});

test("a stale backup replica never leads; the shard is unavailable, not empty", async () => {
  const scene = await ClusterScene.begin({ bricks: 5 });
  const { members, primary } = scene.shard();
  const stale = members.find((brick) => brick !== primary)!;
  await scene.write(primary, 1, "old");
  scene.crash(stale);
  await scene.until(() => scene.shard().candidates.length === 1);
  const [candidate] = scene.shard().candidates;
  await scene.write(primary, 1, "new");
  const portal = scene.otherThan(...members, candidate!);
  // Stop the only complete replica. Neither the joining replica nor the stale one may lead.
  scene.crash(primary);
  await scene.until(() => scene.isDown(primary));
  await scene.run(3000);
  const byCandidate = await scene.answerTo(scene.askRead(portal, 1));
  scene.crash(candidate!);
  await scene.start(stale);
  await scene.until(() => !scene.isDown(stale));
  await scene.run(3000);
  const byStale = await scene.answerTo(scene.askRead(portal, 1));
  for (const outcome of [byCandidate, byStale]) {
    assert.ok(outcome === null || outcome === "fault: unavailable", `${outcome}`);
  }
  await scene.start(candidate!);
  assert.equal(await scene.read(portal, 1), "new");
});

test("a primary steps down once it has joined the recovery for a newer view", async () => {
  const scene = await ClusterScene.begin();
  const { primary, view } = scene.shard();
  const portal = scene.otherThan(primary);
  await scene.write(portal, 1, "before");
  // Send the request that a recovery sends when it finds no complete replica.
  await scene.cluster.world.complete(scene.node(primary).map.report(0, view + 1));
  await scene.until(() => scene.shard().view > view);
  assert.equal(await scene.read(portal, 1), "before");
});

test("a shard recovery does not start the map rebuild before its delay has passed", async () => {
  const scene = await ClusterScene.begin({ bricks: 4 });
  const { primary, members } = scene.shard();
  const back = members.find((brick) => brick !== primary)!;
  const portal = scene.otherThan(...members);
  // Write through the primary. Using another brick would move the still empty shard there.
  for (let grain = 0; grain < 6; grain += 1) await scene.write(primary, grain, `before ${grain}`);
  scene.crash(back);
  await scene.until(() => scene.shard().candidates.length === 1);
  await scene.write(primary, 1, "on the stand-in");
  // The only complete replica stops just as the other one returns. Together, the returning replica
  // and its temporary replacement have all writes.
  await scene.start(back);
  await scene.until(() => !scene.isDown(back));
  assert.deepEqual(scene.shard().members, [primary]);
  scene.crash(primary);
  await scene.until(() => scene.isDown(primary) && scene.shard().primary !== primary);
  assert.equal(await scene.read(portal, 1), "on the stand-in");
  await scene.write(portal, 2, "after the recovery");
  await scene.run(5000);
  assert.equal(scene.transferBytes, 0);
  await scene.start(primary);
  await scene.back(primary);
  assert.deepEqual(await scene.readEverywhere(2), new Set(["after the recovery"]));
});

test("a recovery continues when the request to merge logs is lost", async () => {
  const scene = await ClusterScene.begin({ bricks: 4 });
  const { primary, members } = scene.shard();
  const back = members.find((brick) => brick !== primary)!;
  const others = scene.cluster.bricks.filter((brick) => !members.includes(brick));
  const leader = others.find((brick) => scene.state.bricks[brick]!.voter)!;
  if (scene.raftLeader !== leader) await scene.handOver(leader);
  await scene.write(leader, 1, "before");
  scene.crash(back);
  await scene.until(() => scene.shard().candidates.length === 1);
  await scene.write(leader, 1, "on the stand-in");
  await scene.start(back);
  await scene.until(() => !scene.isDown(back));
  scene.lose(leader, messageType.shardMerge);
  scene.crash(primary);
  await scene.until(() => scene.isDown(primary));
  await scene.run(2000);
  assert.equal(scene.shard().primary, primary);
  scene.lose(null);
  await scene.until(() => scene.shard().primary !== primary, 10_000);
  assert.equal(await scene.read(leader, 1), "on the stand-in");
});

test("a view change does not restart the delay before a map rebuild", () => {
  const cluster = new TestCluster(4, 1);
  const change = (primary: number, members: number[], candidates: number[]) =>
    cluster.ok({
      type: "changeView",
      shard: 0,
      expect: cluster.state.shards[0]!.view,
      primary,
      members,
      candidates,
      transfer: false,
      completed: members.filter((member) => cluster.state.shards[0]!.candidates.includes(member)),
      released: false,
      recovery: false,
    });
  change(1, [1], [2]);
  change(1, [1, 2], []);
  cluster.ok({ type: "advanceTime", toMs: 1000 });
  cluster.down(2);
  change(1, [1], [3]);
  const since = cluster.state.shards[0]!.shortSinceMs;
  assert.equal(since, 1000);
  cluster.ok({ type: "advanceTime", toMs: 30_000 });
  cluster.down(3);
  change(1, [1], [4]);
  assert.equal(cluster.state.shards[0]!.shortSinceMs, since);
});

test("a brick that returns after many GC epochs serves current data and no unmapped data", async () => {
  const scene = await ClusterScene.begin({ bricks: 4, gcEveryMs: 200 });
  const { primary: portal, members } = scene.shard();
  const away = members.find((brick) => brick !== portal)!;
  for (let grain = 0; grain < 6; grain += 1) {
    await scene.write(portal, grain, `before ${grain}`, grain % 2 === 0 ? 4096 : 64 * 1024);
  }
  scene.crash(away);
  await scene.until(() => scene.shard().candidates.length === 1);
  const { gcEpoch } = scene.state;
  const [other] = scene.shard().candidates;
  await scene.unmap(portal, 0);
  await scene.unmap(portal, 1);
  await scene.write(portal, 2, "meanwhile 2", 64 * 1024);
  scene.crash(other!);
  await scene.until(() => scene.isDown(other!));
  await scene.write(portal, 3, "meanwhile 3");
  await scene.start(other!);
  await scene.until(() => !scene.isDown(other!));
  for (let round = 0; scene.state.gcEpoch < gcEpoch + 4; round += 1) {
    await scene.write(portal, 9, `garbage ${round}`, 64 * 1024);
    await scene.run(200);
  }
  await scene.start(away);
  await scene.back(away);
  const epochs = scene.state.gcEpoch + 4;
  for (let round = 0; scene.state.gcEpoch < epochs; round += 1) {
    await scene.write(portal, 9, `more ${round}`, 64 * 1024);
    await scene.run(200);
  }
  assert.equal(shortOfCopies(scene.cluster), null);
  assert.equal(scene.cluster.copiedBytes, 0);
  // Make the returned brick primary, then read through a gateway with an empty cache.
  const { primary: last } = scene.shard();
  if (last !== away) scene.crash(last);
  await scene.until(() => scene.shard().primary === away);
  if (last !== portal) scene.crash(portal);
  await scene.start(portal);
  const texts = ["", "", "meanwhile 2", "meanwhile 3", "before 4", "before 5"];
  for (const [grain, text] of texts.entries()) assert.equal(await scene.read(portal, grain), text);
});
