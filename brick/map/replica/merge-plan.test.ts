import assert from "node:assert/strict";
import { test } from "node:test";
import type { ShardView } from "../../cluster/cluster-state.ts";
import { inOneHistory, planMerge, planWithGaps, type ReplicaReport } from "./merge-plan.ts";

function view(number: number, members: number[], candidates: number[] = []): ShardView {
  return { view: number, primary: members[0]!, primaryBoot: 1, members, candidates };
}

/** A replica's recovery report. By default it is complete and has committed op 5 in view 1. */
function report(brick: number, of: Partial<ReplicaReport> = {}): ReplicaReport {
  const commitOp = of.commitOp ?? 5;
  return {
    brick,
    promised: 9,
    accepted: 1,
    baseOp: commitOp,
    overlays: [],
    commitOp,
    lastOp: commitOp,
    pendingFrom: commitOp + 1,
    damaged: false,
    windows: "",
    starts: [{ view: 1, lastOp: 0 }],
    ...of,
  };
}

const inView2 = { accepted: 2, starts: [view1Start(), { view: 2, lastOp: 5 }] };

function view1Start() {
  return { view: 1, lastOp: 0 };
}

const whole = view(1, [1, 2]);

test("the most complete replica leads, and adopts the newest view's longest log", () => {
  const reports = [report(1, { lastOp: 8 }), report(2, { commitOp: 6, lastOp: 7 })];
  const decision = planMerge([whole], reports, false);
  assert.ok(decision.ok);
  const { leader, endOp, steps } = decision.plan;
  assert.deepEqual({ leader, endOp }, { leader: 2, endOp: 8 });
  assert.deepEqual(steps, [{ kind: "entries", from: 1, firstOp: 7, lastOp: 8 }]);
});

test("a diverged log from an old view is ignored, however long it is", () => {
  const stale = report(1, { lastOp: 30 });
  const candidate = report(3, {
    ...inView2,
    baseOp: 0,
    overlays: [{ incarnation: 2, fromOp: 6, toOp: 7 }],
    commitOp: 7,
    lastOp: 9,
    pendingFrom: 8,
  });
  const decision = planMerge([whole, view(2, [2], [3])], [stale, candidate], false);
  assert.ok(decision.ok);
  const { leader, endOp, steps, accepted } = decision.plan;
  assert.deepEqual({ leader, endOp, accepted }, { leader: 1, endOp: 9, accepted: 2 });
  assert.deepEqual(steps, [
    { kind: "overlay", from: 3, firstOp: 6, lastOp: 7 },
    { kind: "entries", from: 3, firstOp: 8, lastOp: 9 },
  ]);
});

test("an uncommitted entry of an old view never fills a gap in a newer view's log", () => {
  const stale = report(1, { lastOp: 6 });
  const late = report(3, {
    accepted: 3,
    starts: [...inView2.starts, { view: 3, lastOp: 7 }],
    baseOp: 0,
    overlays: [{ incarnation: 2, fromOp: 7, toOp: 8 }],
    commitOp: 8,
  });
  const views = [whole, view(3, [2], [3])];
  const decision = planMerge(views, [stale, late], true);
  assert.deepEqual(decision, { ok: false, reason: "no brick that answers holds op 6 (of 8)" });
});

test("a catch-up table (overlay) from an earlier view fills a gap in a newer view's log", () => {
  const old = report(1);
  const overlays = [
    { incarnation: 2, fromOp: 6, toOp: 7 },
    { incarnation: 3, fromOp: 10, toOp: 12 },
  ];
  const starts = [...inView2.starts, { view: 4, lastOp: 9 }];
  const first = report(3, { accepted: 4, starts, baseOp: 0, overlays, commitOp: 12 });
  const second = report(4, {
    accepted: 4,
    starts,
    baseOp: 0,
    overlays: [{ incarnation: 1, fromOp: 8, toOp: 12 }],
    commitOp: 12,
  });
  const decision = planMerge([whole, view(4, [2], [3, 4])], [old, first, second], false);
  assert.ok(decision.ok);
  assert.deepEqual(decision.plan.steps, [
    { kind: "overlay", from: 3, firstOp: 6, lastOp: 7 },
    { kind: "overlay", from: 4, firstOp: 8, lastOp: 12 },
  ]);
});

test("if a view has only damaged replicas, recovery waits until all bricks have reported", () => {
  const views = [whole, view(2, [2], [3])];
  const reports = [report(1), report(3, { ...inView2, damaged: true })];
  const decision = planMerge(views, reports, false);
  assert.ok(!decision.ok);
  assert.match(decision.reason, /^view 2 \(bricks 2, 3\) has no undamaged reporter$/);
  assert.ok(planMerge(views, reports, true).ok);
});

test("a view whose bricks are all gone stops a recovery, unless a reporter came after it", () => {
  const views = [whole, view(2, [2]), view(3, [2], [1]), view(4, [2], [1, 3])];
  const outdated = planMerge(views, [report(1)], true);
  assert.deepEqual(outdated, { ok: false, reason: "all bricks of view 2 are gone" });
  const caughtUp = report(1, { accepted: 3, starts: [view1Start(), { view: 3, lastOp: 5 }] });
  assert.ok(planMerge(views, [caughtUp], true).ok);
  const withoutView4 = [whole, view(2, [2]), view(5, [2], [1, 3])];
  assert.deepEqual(planMerge(withoutView4, [caughtUp], true), outdated);
});

test("when log entries are lost, the replica that lacks the fewest leads the salvage", () => {
  const standIn = report(3, {
    ...inView2,
    baseOp: 0,
    overlays: [{ incarnation: 2, fromOp: 9, toOp: 12 }],
    commitOp: 12,
    lastOp: 13,
    pendingFrom: 13,
  });
  const alone = planWithGaps([standIn])!;
  assert.equal(alone.plan.leader, 3);
  assert.deepEqual(alone.gaps, [{ firstOp: 1, lastOp: 8 }]);
  const { plan, gaps } = planWithGaps([standIn, report(1)])!;
  assert.deepEqual([plan.leader, plan.endOp], [1, 13]);
  assert.deepEqual(gaps, [{ firstOp: 6, lastOp: 8 }]);
  assert.deepEqual(plan.steps, [
    { kind: "overlay", from: 3, firstOp: 9, lastOp: 12 },
    { kind: "entries", from: 3, firstOp: 13, lastOp: 13 },
  ]);
  assert.equal(planWithGaps([]), null);
});

test("recovery ignores a brick that was declared lost if its log has diverged", () => {
  const givenUp = report(1, { accepted: 11, commitOp: 1000, starts: [{ view: 11, lastOp: 500 }] });
  const starts = [view1Start(), { view: 30, lastOp: 500 }];
  const present = report(2, { accepted: 30, commitOp: 700, starts });
  // This brick was down while the shard continued, and has nothing that the others lack.
  const behind = report(3, { accepted: 11, commitOp: 500, starts: givenUp.starts });
  assert.deepEqual(inOneHistory([givenUp, present, behind]), [present, behind]);
});

test("a brick without space does not lead if it would have to merge its own overlay", () => {
  const overlays = [{ incarnation: 1, fromOp: 6, toOp: 9 }];
  const full = report(1, { ...inView2, baseOp: 5, commitOp: 9, overlays, noSpace: true });
  const decision = planMerge([whole], [full, report(2)], false);
  assert.equal(decision.ok && decision.plan.leader, 2);
});
