import assert from "node:assert/strict";
import { test } from "node:test";
import { withLayout } from "../../../control/state/testing/machine-layout.ts";
import type { BrickRecord, ClusterState } from "../cluster-state.ts";
import { isWriteUnsafe } from "./redundancy.ts";

test("two copies need two racks or machines if the cluster has three, and two are up", () => {
  const cases: [machines: string, racks: string, last: Partial<BrickRecord>, isUnsafe: boolean][] =
    [
      ["aaa", "", {}, false],
      ["aab", "", {}, false],
      ["aabc", "", {}, true],
      ["aabc", "", { spare: true, witness: true }, true],
      ["aabc", "", { status: "down", reachable: false }, true],
      ["aabc", "", { status: "draining" }, true],
      ["aabc", "", { status: "failed", reachable: false }, false],
      ["aabc", "xxyy", {}, true],
      ["abcd", "xxyy", {}, false],
      ["abcd", "xxyz", {}, true],
    ];
  for (const [machines, racks, last, isUnsafe] of cases) {
    const records = [...machines].map((_, at) => {
      const up = { number: at + 1, status: "up", reachable: true };
      return [up.number, { ...up, ...(up.number === machines.length && last) }];
    });
    const state = withLayout(
      { bricks: Object.fromEntries(records) } as ClusterState,
      machines,
      racks,
    );
    const what = JSON.stringify([machines, racks, last]);
    assert.equal(isWriteUnsafe(state, [1, 2], 2), isUnsafe, what);
    assert.equal(isWriteUnsafe(state, [1, 3], 2), false, what);
    assert.equal(isWriteUnsafe(state, [1], 1), false, what);
  }
});
