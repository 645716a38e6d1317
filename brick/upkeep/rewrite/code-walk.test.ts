import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { CodeWalk } from "./code-walk.ts";

const empty = { bricks: {}, volumes: {}, deleted: {} } as ClusterState;

/** Runs a scan that finds work and the pass that does it. Returns the pause before the next. */
function pauseAfterPass(walk: CodeWalk, hasFailed: boolean): number {
  for (const hasWorkLeft of [false, hasFailed]) {
    walk.begin(0);
    walk.found.hasTasks = true;
    walk.hasWorkLeft = hasWorkLeft;
    walk.finish(0);
  }
  let pauseMs = 0;
  while (!walk.isDue(pauseMs)) pauseMs += 1000;
  return pauseMs;
}

test("a grain that keeps failing is retried ever less often, until a pass succeeds", () => {
  const walk = new CodeWalk(0, 0, 3_600_000, () => empty);
  const failures = [true, true, true, true, true, true, false, true];
  assert.deepEqual(
    failures.map((hasFailed) => pauseAfterPass(walk, hasFailed) / 1000),
    [2, 4, 8, 16, 32, 32, 0, 2],
  );
});

test("data that become cold during a round wait for the next one", () => {
  const walk = new CodeWalk(0, 1, 100, () => empty);
  const passes = [{ hasTasks: true }, { hasTasks: true }, {}, { hasTasks: true }];
  const coldOps = [...passes, { hasFailed: true }, {}].map((found, at) => {
    const nowMs = 1000 * (at + 1);
    walk.begin(nowMs);
    walk.noteCommit(nowMs, at + 2);
    walk.found.hasTasks = "hasTasks" in found;
    walk.hasWorkLeft = "hasFailed" in found;
    walk.finish(nowMs);
    return walk.coldOp;
  });
  // A grain that keeps failing does not hold back the others.
  assert.deepEqual(coldOps, [1, 1, 1, 4, 4, 6]);
});

test("a scan that found too few bricks is repeated only after bricks or volumes have changed", () => {
  const areDue = [{ version: 2 }, { bricks: {} }, { volumes: {} }].map((change) => {
    let state = empty;
    const walk = new CodeWalk(0, 0, 100, () => state);
    walk.begin(0);
    walk.found.isBlocked = true;
    walk.finish(0);
    state = { ...empty, ...change };
    return walk.isDue(3_600_000);
  });
  assert.deepEqual(areDue, [false, true, true]);
});

test("a shard that was just counted waits for another's rewrites", () => {
  const [rewriting, counted] = [true, false].map((hasTasks, at) => {
    const walk = new CodeWalk(0, 0, 100, () => empty);
    walk.begin(at);
    walk.found.hasTasks = hasTasks;
    walk.finish(at + 1);
    return walk.rank;
  });
  assert.ok(rewriting! < counted!);
});
