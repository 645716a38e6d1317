import assert from "node:assert/strict";
import { test } from "node:test";
import type { Replica } from "../../map/replica/replica-state.ts";
import { type CountDeps, Recount } from "./grain-walk.ts";

/** Whether a count of op 1 is due at this time and op, after this change of the cluster state. */
function isDueAt(laterMs: number, laterOp: number, change: object, askedMs = 0): boolean {
  let [nowMs, state] = [0, { version: 1, volumes: {} }];
  const platform = { clock: { nowMs: () => nowMs } };
  const deps = { platform, state: () => state, askedMs: () => askedMs } as CountDeps;
  const shardAt = (commitOp: number) => ({ metadata: { commitOp } }) as Replica;
  const recount = new Recount(deps, shardAt(1));
  recount.noteEnd();
  [nowMs, state] = [laterMs, { ...state, ...change }];
  return recount.isDue(shardAt(laterOp));
}

test("space is counted again after a minute, but only if the shard or the cluster has changed", () => {
  assert.equal(isDueAt(59_000, 2, { volumes: {} }), false);
  assert.equal(isDueAt(60_000, 2, {}), true);
  assert.equal(isDueAt(60_000, 1, { volumes: {} }), true);
  assert.equal(isDueAt(60_000, 1, { version: 2 }), false);
});

test("a request for current figures makes a count due at once, if something has changed", () => {
  assert.equal(isDueAt(1000, 2, {}, 900), true);
  assert.equal(isDueAt(1000, 1, {}, 900), false);
});
