import assert from "node:assert/strict";
import { test } from "node:test";
import { proposeHints } from "../../../brick/map/replica/upkeep-changes.ts";
import { volumeName } from "../sim-cluster.ts";
import { RepairScene } from "../testing/repair-scene.ts";
import { apiAt } from "../testing/sim-api.ts";

test("a reboot causes no repair copies", async () => {
  const scene = new RepairScene(1);
  await scene.begin();
  const { cluster } = scene;
  for (const brick of [2, 4]) {
    await scene.crashForGood(brick);
    await cluster.world.runFor(20_000);
    cluster.start(brick);
    await cluster.settled();
    await cluster.world.runUntil(() => scene.isEmptied());
  }
  await cluster.world.runUntil(() => scene.isInOrder());
  assert.equal(cluster.copiedBytes, 0);
  await scene.readBack(2);
});

for (const command of ["removeBrick", "brickFailed"] as const) {
  test(`after ${command} of a dead brick, all data is fully replicated again`, async () => {
    const scene = new RepairScene(2);
    await scene.begin();
    const { cluster } = scene;
    const dead = scene.nonVoter();
    await scene.crashForGood(dead);
    assert.ok(!scene.isInOrder());
    if (command === "brickFailed") await cluster.submit({ type: command, number: dead });
    else await cluster.submit({ type: command, number: dead, drained: false, force: true });
    await cluster.world.runUntil(() => scene.isInOrder(), 120_000);
    await cluster.world.runUntil(() => scene.isEmptied(), 120_000);
    assert.ok(scene.counters().repairBytes > 0);
    assert.equal(scene.counters().rebalanceBytes, 0);
    const another = scene.state.shards[0]!.primary;
    await scene.crashForGood(another);
    await scene.readBack([...cluster.nodes.keys()][0]!);
  });
}

test("data that only a snapshot holds is rebuilt after a brick is lost", async () => {
  const scene = new RepairScene(6);
  await scene.begin();
  const { cluster } = scene;
  const api = apiAt(cluster.nodes.get(1)!);
  const taking = api("POST /v1/snapshots", {
    id: "5a".repeat(16),
    name: "monday",
    volumes: [volumeName],
  });
  assert.ok((await cluster.world.complete(taking)).ok);
  await scene.write(1);
  const dead = scene.nonVoter();
  await scene.crashForGood(dead);
  await cluster.submit({ type: "removeBrick", number: dead, drained: false, force: true });
  await cluster.world.runUntil(() => scene.isInOrder(), 120_000);
});

test("a drained brick can be removed and stopped without losing data", async () => {
  const scene = new RepairScene(3);
  await scene.begin();
  const { cluster } = scene;
  const leaving = scene.nonVoter();
  await cluster.world.runUntil(() => scene.isEmptied());
  const before = scene.state.version;
  await cluster.submit({ type: "drainBrick", number: leaving, drain: true });
  const nodes = () => [...cluster.nodes.values()];
  await cluster.world.runUntil(() => nodes().every((n) => n.control.state().version > before));
  assert.ok(!scene.isEmptied(), "nothing was looked at since");
  await cluster.world.runUntil(() => scene.isEmptied() && scene.hasLeftViews(leaving), 300_000);
  assert.ok(scene.isInOrder());
  assert.ok(scene.counters().rebalanceBytes > 0);
  assert.equal(scene.counters().repairBytes, 0);
  await cluster.world.runUntil(() => !scene.state.bricks[leaving]!.moving);
  await cluster.submit({ type: "removeBrick", number: leaving, drained: true, force: false });
  cluster.crash(leaving);
  await scene.readBack([...cluster.nodes.keys()][0]!);
});

test("a drain moves an idle volume's attachment off the brick too", async () => {
  const scene = new RepairScene(7);
  await scene.begin();
  const { cluster } = scene;
  const leaving = scene.nonVoter();
  const { uuid } = scene.state.volumes[volumeName]!;
  const { attachments } = cluster.anyNode()!.volumes;
  while (!attachments.moveOn(uuid, leaving)) await cluster.world.runFor(1000);
  assert.equal(cluster.nodes.get(leaving)!.volumes.attachments.existing(uuid), undefined);
  await cluster.submit({ type: "drainBrick", number: leaving, drain: true });
  await cluster.world.runUntil(() => cluster.volumeHolder(volumeName) !== leaving, 60_000);
});

test("a drain waits until another brick is available to take the copies", async () => {
  const scene = new RepairScene(4, { bricks: 3, copies: 3 });
  await scene.begin();
  const { cluster } = scene;
  await cluster.submit({ type: "drainBrick", number: 3, drain: true });
  await cluster.world.runFor(60_000);
  assert.ok(!scene.isEmptied());
  assert.equal(cluster.copiedBytes, 0);
  await cluster.join();
  await cluster.world.runUntil(() => scene.isEmptied(), 300_000);
  assert.ok(scene.counters().rebalanceBytes > 0);
  for (const { key } of scene.extents()) {
    for (const brick of [1, 2, 4]) assert.ok(cluster.nodes.get(brick)!.store.chunks.has(key));
  }
});

test("data written while a brick drains is moved off it too", async () => {
  const scene = new RepairScene(5);
  await scene.begin();
  const { cluster } = scene;
  const leaving = scene.nonVoter();
  const { control } = cluster.anyNode()!;
  const drained = control.submit({ type: "drainBrick", number: leaving, drain: true });
  // Writes through the leaving brick, while its gateway and replicas are being moved.
  await scene.write(leaving);
  assert.ok((await cluster.world.complete(drained)).ok);
  await scene.write(leaving);
  await cluster.world.runUntil(() => scene.isEmptied() && scene.isInOrder(), 300_000);
  cluster.crash(leaving);
  await scene.readBack([...cluster.nodes.keys()][0]!);
});

test("chunks written to a draining brick after its shard was scanned are moved too", async () => {
  const scene = new RepairScene(6);
  await scene.begin();
  const { cluster } = scene;
  const leaving = scene.nonVoter();
  const held = new Set<string>();
  for (const { key, holders } of scene.extents()) {
    if (holders.includes(leaving)) held.add(key.toString("hex"));
  }
  await cluster.submit({ type: "drainBrick", number: leaving, drain: true });
  // No view change may follow: it would restart the scans, which would find the chunk anyway.
  await cluster.world.runUntil(
    () => scene.isEmptied() && scene.isInOrder() && scene.hasLeftViews(leaving),
    300_000,
  );
  // Record a copy on the draining brick in the map, as a gateway with stale state would.
  const late = [...scene.extents()].find(({ key }) => held.has(key.toString("hex")))!;
  const { branch, generation, grain, key, replica } = late;
  const holders = [leaving];
  const { gcEpoch } = scene.state;
  const hints = [{ generation, grain, key, holders }];
  const { promise, resolve } = Promise.withResolvers<void>();
  assert.ok(proposeHints(replica, { branch, hints }, gcEpoch, resolve));
  await cluster.world.complete(promise);
  assert.ok(!scene.isEmptied() && !scene.isInOrder());
  await cluster.world.runUntil(() => scene.isEmptied(), 300_000);
  assert.ok(scene.isInOrder());
});
