import assert from "node:assert/strict";
import { test } from "node:test";
import { isSteady, isTooOld, sweepBefore } from "../../brick/cluster/epochs.ts";
import { TestCluster } from "../state/testing/test-cluster.ts";
import { planGc } from "./gc-planner.ts";

function round(cluster: TestCluster, between: () => void = () => {}): void {
  const { gcEpoch } = cluster.state;
  cluster.ok({ type: "beginGc", expect: gcEpoch });
  between();
  cluster.ok({ type: "finishGc", epoch: gcEpoch + 1, shards: 4 });
}

const before = (cluster: TestCluster, brick: number, boot = 1) =>
  sweepBefore(cluster.state, brick, boot);

test("a brick that was up for two whole GC epochs may sweep garbage from before them", () => {
  const cluster = new TestCluster(3);
  assert.equal(before(cluster, 1), null);
  round(cluster);
  assert.equal(before(cluster, 1), null);
  round(cluster);
  assert.equal(before(cluster, 1), 1);
  cluster.ok({ type: "beginGc", expect: 2 });
  // Marking in epoch 3 is unfinished, so the brick still sweeps only chunks from before epoch 1.
  assert.equal(before(cluster, 1), 1);
  cluster.ok({ type: "finishGc", epoch: 3, shards: 4 });
  assert.equal(before(cluster, 1), 2);
  assert.equal(before(cluster, 1, 2), null);
});

test("a brick that was down or restarted waits two whole epochs before it sweeps again", () => {
  for (const leave of [
    (cluster: TestCluster) => {
      cluster.down(2);
      cluster.up(2);
    },
    (cluster: TestCluster) => cluster.announce(2, 2),
  ]) {
    const cluster = new TestCluster(3);
    round(cluster);
    round(cluster);
    const boot = () => cluster.state.bricks[2]!.boot;
    round(cluster, () => {
      assert.equal(isSteady(cluster.state, 2), true);
      leave(cluster);
      assert.equal(isSteady(cluster.state, 2), false);
    });
    assert.equal(before(cluster, 2, boot()), null);
    assert.equal(before(cluster, 3), 2);
    round(cluster);
    assert.equal(before(cluster, 2, boot()), null);
    round(cluster);
    assert.equal(before(cluster, 2, boot()), 4);
  }
});

test("a GC epoch begins only after the previous one has finished, and finishes only once", () => {
  const cluster = new TestCluster(3);
  cluster.ok({ type: "beginGc", expect: 0 });
  assert.equal(cluster.refused({ type: "beginGc", expect: 0 }), "stale");
  assert.equal(cluster.refused({ type: "beginGc", expect: 1 }), "not_now");
  assert.equal(cluster.refused({ type: "finishGc", epoch: 2, shards: 4 }), "stale");
  cluster.ok({ type: "finishGc", epoch: 1, shards: 4 });
  assert.equal(cluster.refused({ type: "finishGc", epoch: 1, shards: 4 }), "no_change");
});

test("a GC epoch begins on a brick's request, and ends when all shards finish marking", () => {
  const cluster = new TestCluster(3, 2);
  const timing = {
    gcEveryMs: 1000,
    gcUrgentEveryMs: 10,
    transferAfterMs: Number.POSITIVE_INFINITY,
  };
  const seen = { nowMs: 0, timing, marked: new Set<number>(), checks: new Map(), garbage: [] };
  const wanted = [{ wantedEpoch: 2, urgent: false }];
  assert.equal(planGc(cluster.state, seen), null);
  const begin = { type: "beginGc", expect: 0 } as const;
  assert.deepEqual(planGc(cluster.state, { ...seen, garbage: wanted }), begin);
  cluster.ok(begin);
  assert.equal(planGc(cluster.state, { ...seen, marked: new Set([1]) }), null);
  const finish = { type: "checkGc", epoch: 1, shards: 2 } as const;
  assert.deepEqual(planGc(cluster.state, { ...seen, marked: new Set([0, 1]) }), finish);
  cluster.ok(finish);
  cluster.ok({ type: "finishGc", epoch: 1, shards: 2 });
  const begunMs = cluster.state.gc!.begunMs;
  const at = (nowMs: number, urgent: boolean) =>
    planGc(cluster.state, { ...seen, nowMs, garbage: [{ wantedEpoch: 2, urgent }] });
  assert.equal(at(begunMs + 999, false), null);
  assert.deepEqual(at(begunMs + 1000, false), { type: "beginGc", expect: 1 });
  assert.equal(at(begunMs + 9, true), null);
  assert.deepEqual(at(begunMs + 10, true), { type: "beginGc", expect: 1 });
  // A request for an epoch that has already finished starts no new one.
  const done = { ...seen, nowMs: begunMs + 5000, garbage: [{ wantedEpoch: 1, urgent: true }] };
  assert.equal(planGc(cluster.state, done), null);
});

test("a chunk stored one GC epoch ago may gain references, but not one from two ago", () => {
  assert.equal(isTooOld(5, 5), false);
  assert.equal(isTooOld(5, 6), false);
  assert.equal(isTooOld(5, 7), true);
  assert.equal(isTooOld(8, 7), false);
});
