import assert from "node:assert/strict";
import { test } from "node:test";
import { TestCluster } from "../../../control/state/testing/test-cluster.ts";
import { messageType } from "../../formats/message-table.ts";
import { shortOfCopies } from "../engine/copies.ts";
import { SimCluster } from "../sim-cluster.ts";
import { copiesOf } from "../testing/replication.ts";

/** View changes when bricks go down and return. */

test("rolling restarts copy nothing if each is shorter than the map rebuild delay", async () => {
  const cluster = await SimCluster.start({ bricks: 4, shardCount: 2 });
  for (let grain = 0; grain < 6; grain += 1) {
    await cluster.disk.writeText(1, grain, `small ${grain}`);
    await cluster.disk.writeText(1, grain + 1024, `large ${grain}`, 64 * 1024);
  }
  for (const brick of cluster.bricks) {
    cluster.crash(brick);
    await cluster.until(() => cluster.nodes.size > 0 && cluster.isDown(brick));
    await cluster.run(2000);
    await cluster.boot(brick);
    await cluster.until(() => !cluster.isDown(brick));
  }
  await cluster.settled();
  assert.equal(cluster.transferBytes, 0);
  assert.equal(cluster.copiedBytes, 0);
  for (const grain of [0, 5, 1024, 1029]) {
    const text = `${grain < 1024 ? "small" : "large"} ${grain % 1024}`;
    assert.deepEqual(await cluster.disk.readEverywhere(grain), new Set([text]));
  }
});

for (const role of ["primary", "backup replica"]) {
  test(`a ${role} that was away for two minutes catches up on the changes alone`, async () => {
    const cluster = await SimCluster.start({ shardCount: 1 });
    for (let grain = 0; grain < 100; grain += 1) await cluster.disk.writeText(1, grain, "before");
    const { members, primary } = cluster.shard();
    const away = members.find((brick) => (brick === primary) === (role === "primary"))!;
    await cluster.takeDown(away);
    const written = [3, 40, 41, 200];
    for (const grain of written)
      await cluster.disk.writeText(cluster.otherThan(away), grain, "meanwhile");
    await cluster.run(120_000);
    await cluster.boot(away);
    await cluster.until(() => cluster.isWhole() && cluster.shard().members.includes(away));
    const nodes = [...cluster.nodes.values()];
    const read = nodes.reduce((sum, { map }) => sum + map.counters.transferReadRecords, 0);
    assert.ok(read >= written.length && read <= 2 * written.length, `${read} records were read`);
    assert.deepEqual(await cluster.disk.readEverywhere(40), new Set(["meanwhile"]));
  });
}

test("a new primary reads its shard once, for both repair and the count of hidden bytes", async () => {
  const cluster = await SimCluster.start({ shardCount: 1 });
  // More than a page of the walk.
  const recordCount = 300;
  for (let grain = 0; grain < recordCount; grain += 1)
    await cluster.disk.writeText(1, grain, "before");
  await cluster.run(5000);
  const { members, primary } = cluster.shard();
  const { table } = cluster.node(members.find((brick) => brick !== primary)!).map;
  const before = table.scannedCount;
  await cluster.takeDown(primary);
  await cluster.run(10_000);
  assert.equal(table.scannedCount - before, recordCount);
});

test("while a brick is down, new writes still get all their copies immediately", async () => {
  const cluster = await SimCluster.start({ shardCount: 1 });
  const { members, primary } = cluster.shard();
  const away = members.find((brick) => brick !== primary)!;
  const leader = cluster.otherThan(away);
  await cluster.disk.writeText(leader, 1, "before");
  await cluster.takeDown(away);
  await cluster.disk.writeText(leader, 2, "small");
  await cluster.disk.writeText(leader, 3, "large", 64 * 1024);
  const { members: now, candidates } = cluster.shard();
  assert.equal([...now, ...candidates].length, 2);
  for (const grain of [2, 3]) assert.equal(copiesOf(cluster, grain).length, 2);
});

test("a stale backup replica never leads; the shard is unavailable, not empty", async () => {
  const cluster = await SimCluster.start({ bricks: 5, shardCount: 1 });
  const { members, primary } = cluster.shard();
  const stale = members.find((brick) => brick !== primary)!;
  await cluster.disk.writeText(primary, 1, "old");
  cluster.crash(stale);
  await cluster.until(() => cluster.shard().candidates.length === 1);
  const [candidate] = cluster.shard().candidates;
  await cluster.disk.writeText(primary, 1, "new");
  const portal = cluster.otherThan(...members, candidate!);
  // Stop the only complete replica. Neither the joining replica nor the stale one may lead.
  await cluster.takeDown(primary);
  await cluster.run(3000);
  const byCandidate = await cluster.answerTo(cluster.disk.askRead(portal, 1));
  cluster.crash(candidate!);
  await cluster.boot(stale);
  await cluster.until(() => !cluster.isDown(stale));
  await cluster.run(3000);
  const byStale = await cluster.answerTo(cluster.disk.askRead(portal, 1));
  for (const outcome of [byCandidate, byStale]) {
    assert.ok(outcome === null || outcome === "fault: unavailable", `${outcome}`);
  }
  await cluster.boot(candidate!);
  assert.equal(await cluster.disk.readText(portal, 1), "new");
});

test("a primary steps down once it has joined the recovery for a newer view", async () => {
  const cluster = await SimCluster.start({ shardCount: 1 });
  const { primary, view } = cluster.shard();
  const portal = cluster.otherThan(primary);
  await cluster.disk.writeText(portal, 1, "before");
  // Send the request that a recovery sends when it finds no complete replica.
  await cluster.world.complete(cluster.node(primary).map.report(0, view + 1));
  await cluster.until(() => cluster.shard().view > view);
  assert.equal(await cluster.disk.readText(portal, 1), "before");
});

test("a shard recovery does not start the map rebuild before its delay has passed", async () => {
  const cluster = await SimCluster.start({ bricks: 4, shardCount: 1 });
  const { primary, members } = cluster.shard();
  const back = members.find((brick) => brick !== primary)!;
  const portal = cluster.otherThan(...members);
  // Write through the primary. Using another brick would move the still empty shard there.
  for (let grain = 0; grain < 6; grain += 1)
    await cluster.disk.writeText(primary, grain, `before ${grain}`);
  cluster.crash(back);
  await cluster.until(() => cluster.shard().candidates.length === 1);
  await cluster.disk.writeText(primary, 1, "on the stand-in");
  // The only complete replica stops just as the other one returns. Together, the returning replica
  // and its temporary replacement have all writes.
  await cluster.boot(back);
  await cluster.until(() => !cluster.isDown(back));
  assert.deepEqual(cluster.shard().members, [primary]);
  cluster.crash(primary);
  await cluster.until(() => cluster.isDown(primary) && cluster.shard().primary !== primary);
  assert.equal(await cluster.disk.readText(portal, 1), "on the stand-in");
  await cluster.disk.writeText(portal, 2, "after the recovery");
  await cluster.run(5000);
  assert.equal(cluster.transferBytes, 0);
  await cluster.bringBack(primary);
  assert.deepEqual(await cluster.disk.readEverywhere(2), new Set(["after the recovery"]));
});

test("a recovery continues when the request to merge logs is lost", async () => {
  const cluster = await SimCluster.start({ bricks: 4, shardCount: 1 });
  const { primary, members } = cluster.shard();
  const back = members.find((brick) => brick !== primary)!;
  const others = cluster.bricks.filter((brick) => !members.includes(brick));
  const leader = others.find((brick) => cluster.state.bricks[brick]!.voter)!;
  if (cluster.raftLeader !== leader) await cluster.handOver(leader);
  await cluster.disk.writeText(leader, 1, "before");
  cluster.crash(back);
  await cluster.until(() => cluster.shard().candidates.length === 1);
  await cluster.disk.writeText(leader, 1, "on the stand-in");
  await cluster.boot(back);
  await cluster.until(() => !cluster.isDown(back));
  cluster.lose(leader, messageType.shardMerge);
  await cluster.takeDown(primary);
  await cluster.run(2000);
  assert.equal(cluster.shard().primary, primary);
  cluster.lose(null);
  await cluster.until(() => cluster.shard().primary !== primary, 10_000);
  assert.equal(await cluster.disk.readText(leader, 1), "on the stand-in");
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
  const cluster = await SimCluster.start({ bricks: 4, gcEveryMs: 200, shardCount: 1 });
  const { primary: portal, members } = cluster.shard();
  const away = members.find((brick) => brick !== portal)!;
  for (let grain = 0; grain < 6; grain += 1) {
    await cluster.disk.writeText(
      portal,
      grain,
      `before ${grain}`,
      grain % 2 === 0 ? 4096 : 64 * 1024,
    );
  }
  cluster.crash(away);
  await cluster.until(() => cluster.shard().candidates.length === 1);
  const { gcEpoch } = cluster.state;
  const [other] = cluster.shard().candidates;
  await cluster.disk.unmapText(portal, 0);
  await cluster.disk.unmapText(portal, 1);
  await cluster.disk.writeText(portal, 2, "meanwhile 2", 64 * 1024);
  await cluster.takeDown(other!);
  await cluster.disk.writeText(portal, 3, "meanwhile 3");
  await cluster.boot(other!);
  await cluster.until(() => !cluster.isDown(other!));
  for (let round = 0; cluster.state.gcEpoch < gcEpoch + 4; round += 1) {
    await cluster.disk.writeText(portal, 9, `garbage ${round}`, 64 * 1024);
    await cluster.run(200);
  }
  await cluster.bringBack(away);
  const epochs = cluster.state.gcEpoch + 4;
  for (let round = 0; cluster.state.gcEpoch < epochs; round += 1) {
    await cluster.disk.writeText(portal, 9, `more ${round}`, 64 * 1024);
    await cluster.run(200);
  }
  assert.equal(shortOfCopies(cluster), null);
  assert.equal(cluster.copiedBytes, 0);
  // Make the returned brick primary, then read through a gateway with an empty cache.
  const { primary: last } = cluster.shard();
  if (last !== away) cluster.crash(last);
  await cluster.until(() => cluster.shard().primary === away);
  if (last !== portal) cluster.crash(portal);
  await cluster.boot(portal);
  const texts = ["", "", "meanwhile 2", "meanwhile 3", "before 4", "before 5"];
  for (const [grain, text] of texts.entries())
    assert.equal(await cluster.disk.readText(portal, grain), text);
});
