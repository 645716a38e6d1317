import assert from "node:assert/strict";
import { test } from "node:test";
import type { Calls } from "../../brick/rpc/calls.ts";
import { healthyInput, withBrick } from "../health/testing/healthy-input.ts";
import { askAllStats } from "./brick-stats.ts";

test("a brick that comes up while the others are asked is asked too, and none twice", async () => {
  const well = healthyInput();
  let { state } = withBrick(well, 3, { status: "joining", reachable: false });
  const asked: number[] = [];
  const request: Calls["request"] = async (to) => {
    asked.push(to);
    state = well.state;
    return null;
  };
  await askAllStats({ request } as Calls, () => state);
  assert.deepEqual(asked.toSorted(), Object.keys(state.bricks).map(Number));
});
