import assert from "node:assert/strict";
import { test } from "node:test";
import type { HealthInput } from "../../../control/health/health-input.ts";
import {
  healthyInput,
  withBrick,
  withStats,
} from "../../../control/health/testing/healthy-input.ts";
import { type DrainRules, drainObstacles, rebuildObstacle } from "./node-plan.ts";

/** Bricks 1, 2 and 3 run on the nodes a, b and c. */
const healthy = ["a", "b", "c"].reduce(
  (facts, name, at) => withBrick(facts, at + 1, { machine: { id: name, name, kernel: name } }),
  healthyInput(),
);
const down = { status: "down", reachable: false } as const;
const lost = { status: "failed", reachable: false, voter: false } as const;

function whyNot(facts: HealthInput, node: string, rules: Partial<DrainRules> = {}): string {
  return drainObstacles(facts, node, { unguarded: [], allowsOneCopy: false, ...rules }).join("; ");
}

test("a drained node counts as stopped, although its bricks still run", () => {
  assert.equal(whyNot(healthy, "b"), "");
  assert.match(whyNot(healthy, "b", { unguarded: ["a"] }), /^a must first be back.*no quorum/);
});

test("a dead node may be drained, and no other", () => {
  const facts = withBrick(healthy, 3, down);
  assert.equal(whyNot(facts, "c"), "");
  assert.match(whyNot(facts, "a"), /no quorum/);
});

test("drains do not shrink a cluster to one node, even if that has all votes", () => {
  const facts = withBrick(withBrick(healthy, 3, lost), 2, { voter: false });
  assert.equal(whyNot(facts, "b"), "fewer than two nodes would be left");
  assert.match(whyNot(withBrick(facts, 3, { moving: true }), "b"), /brick 3 are not rebuilt/);
});

test("a volume with one copy holds a drain until the node's bricks are drained", () => {
  const disk0 = { ...healthy.state.volumes.disk0!, copies: 1, copiesMade: 1 };
  const facts = { ...healthy, state: { ...healthy.state, volumes: { disk0 } } };
  assert.match(whyNot(facts, "c"), /only copy of disk0: run `endisk brick drain` for brick 3/);
  assert.equal(whyNot(facts, "c", { allowsOneCopy: true }), "");
  const draining = withBrick(facts, 3, { status: "draining", voter: false, moving: true });
  assert.match(whyNot(draining, "c"), /only copy/);
  assert.equal(whyNot(withBrick(draining, 3, { moving: false }), "c"), "");
});

test("a deleted node's brick is not given up while it has the only copy, or nothing fits", () => {
  const obstacleIn = (facts: HealthInput) => rebuildObstacle(facts, facts.state.bricks[3]!);
  const facts = withBrick(healthy, 3, down);
  assert.equal(obstacleIn(facts), null);
  assert.match(obstacleIn(withStats(facts, 1, { thinHolders: [[3]] }))!, /only on brick 3/);
  assert.match(obstacleIn(withStats(facts, 1, { uncountedShards: 1 }))!, /still checking/);
  assert.match(obstacleIn(withBrick(facts, 2, down))!, /only on bricks 2, 3/);
  assert.match(obstacleIn(withBrick(facts, 3, { usedBytes: 2 ** 50 }))!, /add a brick/);
});
