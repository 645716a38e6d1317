import assert from "node:assert/strict";
import { test } from "node:test";
import type { SpacePressure } from "../brick-reports.ts";
import type { ClusterState } from "../cluster-state.ts";
import { noPressure } from "../space/brick-space.ts";
import { ClusterDebt } from "./debt.ts";

/** The excess of a debt of 30 on three bricks of 1,000, the last of which has this report. */
function excessWith(last: Partial<SpacePressure>, full = false): number {
  const brickOf = (number: number) => ({
    ...{ number, status: "up", reachable: true, capacityBytes: 1000, full: full && number === 3 },
    pressure: { ...noPressure, reserveBytes: 40, storedBytes: 300, ...(number === 3 && last) },
  });
  const state = {
    bricks: { 1: brickOf(1), 2: brickOf(2), 3: brickOf(3) },
    volumes: { disk: { shards: [0] } },
    shards: [{ primary: 1, members: [1, 2, 3] }],
  };
  return new ClusterDebt(state as unknown as ClusterState, 1).excess(30);
}

test("garbage that sweeps do not find stops counting as slack once hosts wait", () => {
  const report = { storedBytes: 970, deadBytes: 400 };
  assert.ok(excessWith(report) < 1);
  assert.ok(excessWith({ ...report, throttled: true, lastSweptBytes: 100 }) < 1);
  assert.ok(excessWith({ ...report, throttled: true, lastSweptBytes: 0 }) > 1);
});

test("a full brick calls for compaction only if writes wait for it", () => {
  assert.ok(excessWith({ storedBytes: 965 }, true) < 1);
  assert.ok(excessWith({ storedBytes: 965, throttled: true }, true) > 1);
});
