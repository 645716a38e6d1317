import assert from "node:assert/strict";
import { test } from "node:test";
import type { HealthInput } from "../../../control/health/health-input.ts";
import {
  healthyInput,
  withBrick,
  withStats,
} from "../../../control/health/testing/healthy-input.ts";
import { type Guard, type GuardInput, planGuards } from "./guard-plan.ts";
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
  const large = withBrick(facts, 3, { usedBytes: 2 ** 50 });
  assert.match(obstacleIn(large)!, /add a node/);
  assert.match(whyNot(large, "a", { unguarded: ["c"] }), /lack the space to rebuild brick 3/);
});

/** The plan for guards that are well on a, b and c, apart from `changes`. */
function plan(
  facts: HealthInput,
  changes: Record<string, Partial<Guard>>,
  more: Partial<GuardInput<Guard>> = {},
) {
  const well = { isHolding: true, isReady: true, isOutdated: false, isCordoned: false };
  const nodes = ["a", "b", "c"];
  const guards = nodes.map((node) => ({ node, ...well, ...changes[node] }));
  const input = { guards, nodes, wasClosed: true, allowsOneCopy: false, isUpdating: false };
  const made = planGuards(facts, { ...input, ...more });
  return { ...made, deleted: made.deleted.map(({ node }) => node) };
}
const cordoned = { isCordoned: true };
const evicted = { node: "", isHolding: false, isReady: false };

test("the budget is open only while any node may go", () => {
  assert.equal(plan(healthy, { a: cordoned }).whyClosed, null);
  const second = plan(healthy, { a: evicted, b: cordoned });
  assert.match(second.whyClosed!, /^a is drained/);
  assert.match(second.waiting[0]!.why!, /^a must first be back/);
  assert.deepEqual(second.deleted, []);
});

test("the leader lets a node go only if no eviction can race with that", () => {
  const facts = withBrick(healthy, 3, down);
  assert.deepEqual(plan(facts, { b: cordoned, c: cordoned }).deleted, ["c"]);
  assert.deepEqual(plan(facts, { c: cordoned }, { wasClosed: false }).deleted, []);
});

test("the leader does not guess which of several cordoned nodes is being drained", () => {
  const joining = { nodes: ["a", "b", "c", "d"] };
  assert.deepEqual(plan(healthy, { b: cordoned }, joining).deleted, ["b"]);
  assert.deepEqual(plan(healthy, { b: cordoned, c: cordoned }, joining).deleted, []);
  assert.deepEqual(plan(healthy, { a: { isReady: false }, b: cordoned }).deleted, []);
});

test("an outdated guard is replaced if it does not work, but never while it holds a drain", () => {
  const stuck = { isOutdated: true, isReady: false };
  assert.deepEqual(plan(healthy, { a: { ...stuck, ...evicted } }).deleted, [""]);
  const changes = { a: stuck, b: { ...stuck, ...cordoned }, c: { isOutdated: true } };
  assert.deepEqual(plan(healthy, changes).deleted, ["a"]);
  assert.deepEqual(plan(withBrick(healthy, 3, down), { a: stuck }).deleted, []);
  assert.equal(plan(healthy, {}, { nodes: ["a", "b"] }).replicas, 3);
});

test("an update and a drain exclude each other", () => {
  const updating = plan(healthy, { a: cordoned }, { isUpdating: true });
  assert.deepEqual(
    [updating.allowsUpdate, updating.whyClosed],
    [true, "the bricks are being updated"],
  );
  assert.equal(plan(healthy, { a: evicted }, { isUpdating: true }).allowsUpdate, false);
  assert.equal(plan(healthy, {}, { isUpdating: true, wasClosed: false }).allowsUpdate, false);
});
