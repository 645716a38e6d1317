import assert from "node:assert/strict";
import { test } from "node:test";
import { proposeHints } from "../../../brick/map/replica/upkeep-changes.ts";
import { backlogOf } from "../../../brick/upkeep/copies/copy-report.ts";
import { CopyWalk } from "../../../brick/upkeep/copies/copy-walk.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import {
  extentsOf,
  hasLeftViews,
  hasTwoCopies,
  isRepairIdle,
  repairCounters,
  startWithData,
} from "../testing/replication.ts";

test("a reboot causes no repair copies", async () => {
  const cluster = await startWithData();
  for (const brick of [2, 4]) {
    await cluster.takeDown(brick);
    await cluster.run(20_000);
    await cluster.bringBack(brick);
    await cluster.until(() => isRepairIdle(cluster));
  }
  await cluster.poll(() => hasTwoCopies(cluster));
  assert.equal(cluster.copiedBytes, 0);
  await cluster.disk.verify({ through: 2 });
});

for (const command of ["removeBrick", "brickFailed"] as const) {
  test(`after ${command} of a dead brick, all data is fully replicated again`, async () => {
    const cluster = await startWithData();
    const dead = cluster.nonVoter;
    await cluster.takeDown(dead);
    assert.ok(!hasTwoCopies(cluster));
    if (command === "brickFailed") await cluster.submit({ type: command, number: dead });
    else await cluster.submit({ type: command, number: dead, drained: false, force: true });
    await cluster.poll(() => hasTwoCopies(cluster), 120_000);
    await cluster.until(() => isRepairIdle(cluster), 120_000);
    assert.ok(repairCounters(cluster).repairBytes > 0);
    assert.equal(repairCounters(cluster).rebalanceBytes, 0);
    const another = cluster.state.shards[0]!.primary;
    await cluster.takeDown(another);
    await cluster.disk.verify();
  });
}

test("data that only a snapshot holds is rebuilt after a brick is lost", async () => {
  const cluster = await startWithData();
  await cluster.snapshot("monday");
  await cluster.disk.scatter();
  const dead = cluster.nonVoter;
  await cluster.takeDown(dead);
  await cluster.submit({ type: "removeBrick", number: dead, drained: false, force: true });
  await cluster.poll(() => hasTwoCopies(cluster), 120_000);
});

test("a drained brick can be removed and stopped without losing data", async () => {
  const cluster = await startWithData();
  const leaving = cluster.nonVoter;
  await cluster.until(() => isRepairIdle(cluster));
  const before = cluster.state.version;
  await cluster.submit({ type: "drainBrick", number: leaving, drain: true });
  const nodes = () => [...cluster.nodes.values()];
  await cluster.until(() => nodes().every((n) => n.control.state().version > before));
  assert.ok(!isRepairIdle(cluster), "nothing was looked at since");
  await cluster.until(() => isRepairIdle(cluster) && hasLeftViews(cluster, leaving), 300_000);
  assert.ok(hasTwoCopies(cluster));
  assert.ok(repairCounters(cluster).rebalanceBytes > 0);
  assert.equal(repairCounters(cluster).repairBytes, 0);
  await cluster.until(() => !cluster.state.bricks[leaving]!.moving);
  await cluster.submit({ type: "removeBrick", number: leaving, drained: true, force: false });
  cluster.crash(leaving);
  await cluster.disk.verify();
});

test("a drain moves an idle volume's attachment off the brick too", async () => {
  const cluster = await startWithData();
  const leaving = cluster.nonVoter;
  const { uuid } = cluster.state.volumes[volumeName]!;
  const { attachments } = cluster.anyNode()!.volumes;
  while (!attachments.moveOn(uuid, leaving)) await cluster.run(1000);
  assert.equal(cluster.node(leaving).volumes.attachments.existing(uuid), undefined);
  await cluster.submit({ type: "drainBrick", number: leaving, drain: true });
  await cluster.until(() => cluster.volumeHolder(volumeName) !== leaving);
});

test("a drain waits until another brick is available to take the copies", async () => {
  const cluster = await startWithData({ bricks: 3, copies: 3 });
  await cluster.submit({ type: "drainBrick", number: 3, drain: true });
  await cluster.run(60_000);
  assert.ok(!isRepairIdle(cluster));
  assert.equal(cluster.copiedBytes, 0);
  await cluster.join();
  await cluster.until(() => isRepairIdle(cluster), 300_000);
  assert.ok(repairCounters(cluster).rebalanceBytes > 0);
  for (const { key } of extentsOf(cluster)) {
    for (const brick of [1, 2, 4]) assert.ok(cluster.node(brick).store.chunks.has(key));
  }
});

test("data written while a brick drains is moved off it too", async () => {
  const cluster = await startWithData();
  const leaving = cluster.nonVoter;
  const { control } = cluster.anyNode()!;
  const drained = control.submit({ type: "drainBrick", number: leaving, drain: true });
  // Writes through the leaving brick, while its gateway and replicas are being moved.
  await cluster.disk.scatter({ through: leaving });
  assert.ok((await cluster.world.complete(drained)).ok);
  await cluster.disk.scatter({ through: leaving });
  await cluster.poll(() => isRepairIdle(cluster) && hasTwoCopies(cluster), 300_000);
  cluster.crash(leaving);
  await cluster.disk.verify();
});

test("chunks written to a draining brick after its shard was scanned are moved too", async () => {
  const cluster = await startWithData();
  const leaving = cluster.nonVoter;
  const held = new Set<string>();
  for (const { key, holders } of extentsOf(cluster)) {
    if (holders.includes(leaving)) held.add(key.toString("hex"));
  }
  await cluster.submit({ type: "drainBrick", number: leaving, drain: true });
  // No view change may follow: it would restart the scans, which would find the chunk anyway.
  await cluster.poll(
    () => isRepairIdle(cluster) && hasTwoCopies(cluster) && hasLeftViews(cluster, leaving),
    300_000,
  );
  // Record a copy on the draining brick in the map, as a gateway with stale state would.
  const late = extentsOf(cluster).find(({ key }) => held.has(key.toString("hex")))!;
  const { branch, generation, grain, key, owner, replica } = late;
  const holders = [leaving];
  const { gcEpoch } = cluster.state;
  const hints = [{ generation, grain, key, owner, holders }];
  const { promise, resolve } = Promise.withResolvers<void>();
  assert.ok(proposeHints(replica, { branch, hints, hasAnswered: () => true }, gcEpoch, resolve));
  await cluster.world.complete(promise);
  assert.ok(!isRepairIdle(cluster) && !hasTwoCopies(cluster));
  await cluster.until(() => isRepairIdle(cluster), 300_000);
  assert.ok(hasTwoCopies(cluster));
});

test("a repair that lacks a brick scans ever less often, and goes on when one is added", async () => {
  const cluster = await SimCluster.start({ bricks: 1, shardCount: 1 });
  await cluster.disk.fill(4);
  const { repair, walk } = cluster.nodes.get(1)!;
  await cluster.until(() => backlogOf(repair, "repair").count("stuck") > 0);
  // Scans follow after 30, 90 and 210 s.
  await cluster.run(100_000);
  const { recordCount } = walk;
  await cluster.run(100_000);
  assert.equal(walk.recordCount, recordCount);
  await cluster.join();
  await cluster.poll(() => hasTwoCopies(cluster), 60_000);
});

test("a drain that is cancelled and begun again at once scans every shard anew", async (t) => {
  const cluster = await startWithData();
  const leaving = cluster.nonVoter;
  await cluster.submit({ type: "drainBrick", number: leaving, drain: true });
  await cluster.until(() => isRepairIdle(cluster) && hasLeftViews(cluster, leaving), 300_000);
  const restarts = t.mock.method(CopyWalk.prototype, "restart").mock;
  // Between these two, a gateway may place chunks on the brick.
  for (const drain of [false, true])
    await cluster.submit({ type: "drainBrick", number: leaving, drain });
  await cluster.run(100);
  assert.equal(new Set(restarts.calls.map((call) => call.this)).size, cluster.state.shards.length);
});
