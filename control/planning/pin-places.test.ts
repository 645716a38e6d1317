import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyModel, type Model, transferAfterMs, writeAll } from "./testing/planner-model.ts";

/**
 * Replica placement for the shards of volumes with a pinned copy (brick/cluster/placement/pins.ts).
 */

function modelWithPin(pin: number): Model {
  const cluster = emptyModel(5, 8, 4);
  cluster.attach("disk", 1);
  cluster.settle();
  writeAll(cluster);
  cluster.ok({ type: "pinVolume", name: "disk", brick: pin });
  cluster.settle();
  return cluster;
}

function membersOf(cluster: Model): number[][] {
  return cluster.shardsOf("disk").map(({ members }) => [...members]);
}

test("the pinned brick and the gateway both hold a replica of the volume's shards", () => {
  for (const pin of [2, 3, 4, 5]) {
    const cluster = modelWithPin(pin);
    for (const members of membersOf(cluster)) assert.deepEqual(members, [1, pin]);
    cluster.assertWhole();
  }
});

test("a shard shared by several volumes has a replica on each of their pinned bricks", () => {
  const cluster = modelWithPin(2);
  const shards = cluster.shardsOf("disk");
  const others = ["b", "c", "d"];
  for (const name of others) cluster.attach(name, 1);
  const shared = others.filter((name) => cluster.shardsOf(name)[0] === shards[0]);
  assert.equal(shared.length, 2);
  const pins = [2];
  for (const [at, name] of shared.entries()) {
    pins.push(3 + at);
    cluster.ok({ type: "pinVolume", name, brick: 3 + at });
    cluster.settle();
    for (const members of membersOf(cluster)) assert.deepEqual(members, pins);
    cluster.assertWhole();
  }
});

test("a pinned brick's replicas are replaced during a long outage, and restored on return", () => {
  const cluster = modelWithPin(4);
  const whole = cluster.shardsOf("disk").map(({ view }) => view);
  cluster.down(4);
  cluster.plan();
  cluster.nowMs += transferAfterMs;
  cluster.settle();
  for (const [at, shard] of cluster.shardsOf("disk").entries()) {
    assert.deepEqual([shard.chain, shard.members.length], [[], 2], "the shard is whole without it");
    assert.deepEqual(shard.awaited, [{ brick: 4, view: whole[at] }]);
  }
  cluster.announce(4, 2);
  cluster.settle();
  for (const { members, awaited } of cluster.shardsOf("disk")) {
    assert.deepEqual([members, awaited], [[1, 4], undefined]);
  }
});

test("shards stop keeping tombstones for a down pinned brick once it is unpinned or lost", () => {
  for (const isLost of [true, false]) {
    const cluster = modelWithPin(4);
    cluster.down(4);
    cluster.plan();
    cluster.nowMs += transferAfterMs;
    cluster.settle();
    assert.ok(cluster.shardsOf("disk").every(({ awaited }) => awaited?.length === 1));
    if (isLost) cluster.ok({ type: "brickFailed", number: 4 });
    else cluster.ok({ type: "pinVolume", name: "disk", brick: null });
    cluster.settle();
    assert.ok(cluster.shardsOf("disk").every(({ awaited }) => awaited === undefined));
  }
});
