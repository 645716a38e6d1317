import assert from "node:assert/strict";
import { test } from "node:test";
import type { HealthInput } from "../health-input.ts";
import {
  downFor,
  healthyInput,
  withBrick,
  without,
  withShards,
  withState,
  withStats,
} from "../testing/healthy-input.ts";
import { avoidableObstacles, isRecovered, pausingVolumes, stopObstacles } from "./stopping.ts";

const well = healthyInput();

test("in a healthy cluster any one brick can stop, but not two", () => {
  assert.ok(isRecovered(well));
  for (const brick of [1, 2, 3]) assert.deepEqual(stopObstacles(well, [brick]), []);
  assert.deepEqual(avoidableObstacles(well, [1, 2]), []);
  assert.deepEqual(stopObstacles(well, [1, 2]), [
    "1 of 3 voters would be left, which is no quorum",
    "4 map shards would have no complete replica",
    "some data of disk0 may be only on bricks 1, 2",
  ]);
});

test("no brick can stop until the cluster has recovered what the others would need", () => {
  const cases: [HealthInput, RegExp][] = [
    [downFor(well, 1000), /no quorum/],
    [without(well, 3), /no quorum/],
    [withShards(well, { members: [1], candidates: [2] }), /^1 map shard would/],
    [withShards(well, { damaged: [2] }), /^1 map shard would/],
    [withStats(well, 2, { thinHolders: [[1]], repairShort: 1 }), /no copy outside brick 1 yet/],
    [withStats(well, 2, { uncountedShards: 1 }), /still checking/],
    [withStats(well, 2, { chunksInDoubt: true }), /damaged data on brick 2/],
    [withStats(well, 2, { keysLacking: ["disk0"] }), /brick 2 is without the key/],
    [withStats(well, 2, { hasUnhealedDamage: true }), /may be only on bricks 1, 2/],
    [withStats(well, 2, { logLoss: true }), /may be only on bricks 1, 2/],
  ];
  for (const [facts, reason] of cases) {
    assert.match(stopObstacles(facts, [1])[0] ?? "", reason);
    assert.equal(isRecovered(facts), false, String(reason));
    assert.match(avoidableObstacles(facts, [1])[0] ?? "", reason, "also if a pause is accepted");
  }
});

test("a volume with one copy is named, and keeps no brick from stopping", () => {
  const facts = withState(well, {
    volumes: { disk0: { ...well.state.volumes.disk0!, copies: 1 } },
  });
  assert.deepEqual(stopObstacles(facts, [3]), []);
  assert.deepEqual(pausingVolumes(facts, [3]), ["disk0"]);
  assert.ok(isRecovered(facts));
});

test("a volume that takes no writes with fewer copies needs that many bricks to remain", () => {
  const disk0 = { ...well.state.volumes.disk0!, copies: 3, degradedWrites: false };
  assert.match(stopObstacles(withState(well, { volumes: { disk0 } }), [3])[0]!, /^writes to disk0/);
});

test("beside a full brick no other can stop, unless writes lack space anyway", () => {
  const facts = withBrick(well, 3, { full: true });
  assert.deepEqual(stopObstacles(facts, [1]), [
    "writes to disk0 would wait for space, because brick 3 is full (add a brick, or delete data)",
  ]);
  assert.deepEqual(avoidableObstacles(withStats(facts, 2, { repairShort: 1 }), [1]), []);
  assert.deepEqual(stopObstacles(facts, [3]), []);
  assert.deepEqual(stopObstacles(withBrick(facts, 2, { full: true }), [1]), []);
});

test("with more copies than bricks, the cluster has recovered once every brick has one", () => {
  const wide = withState(well, {
    volumes: { disk0: { ...well.state.volumes.disk0!, copies: 4 } },
    shards: well.state.shards.map((shard) => ({ ...shard, members: [1, 2, 3] })),
  });
  const isWith = (holders: number[]) =>
    isRecovered(withStats(wide, 1, { repairShort: 1, thinHolders: [holders] }));
  assert.deepEqual([isWith([1, 2]), isWith([1, 2, 3])], [false, true]);
});

test("copies that are still being made do not count for a stop", () => {
  const disk0 = { ...well.state.volumes.disk0!, copies: 3, copiesMade: 2 };
  const facts = withState(well, { volumes: { disk0 } });
  assert.match(stopObstacles(facts, [2, 3]).join(), /some data of disk0 may be only on/);
  assert.ok(isRecovered(facts), "the map need not have its third replicas yet");
});
