import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { TestCluster } from "../state/testing/test-cluster.ts";
import { Recoveries } from "./recovery.ts";

/** The lines that are logged when the recovery of a shard on brick 1 fails. */
async function loggedWith(reachable: boolean): Promise<string[]> {
  const { state: well } = new TestCluster(1);
  const state = { ...well, bricks: { 1: { ...well.bricks[1]!, reachable } } };
  const lines: string[] = [];
  const deps = {
    platform: {
      log: (line: string) => lines.push(line),
      trace: () => {},
      clock: { after: () => {} },
    },
    map: { planMerge: () => ({ ok: false, reason: "no brick has reported" }) },
    state: () => state,
  };
  new Recoveries(deps as never).begin(0, state.shards[0]!.view, []);
  await setImmediate();
  return lines;
}

test("a failed shard recovery is logged, unless an up-to-date replica has returned", async () => {
  assert.deepEqual(await loggedWith(false), [
    "map: shard 0 cannot be recovered yet: no brick has reported",
  ]);
  assert.deepEqual(await loggedWith(true), []);
});
