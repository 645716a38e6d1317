import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickRecord, ClusterState } from "../cluster-state.ts";
import { closedBricks } from "../placement/fair-share.ts";
import { mayMove } from "./background.ts";
import { mayTake, noPressure } from "./brick-space.ts";

/** A brick of 1000 bytes, of which 40 are the reserve. */
function brick(usedBytes: number, hiddenBytes = 0): BrickRecord {
  const pressure = { ...noPressure, reserveBytes: 40, storedBytes: usedBytes + hiddenBytes };
  const space = { capacityBytes: 1000, usedBytes, full: usedBytes >= 960, pressure };
  return { status: "up", reachable: true, ...space } as BrickRecord;
}

test("rebalancing uses a brick's last tenth only to relieve a brick that has less left", () => {
  assert.equal(mayMove(brick(500), brick(850)), true);
  assert.equal(mayMove(brick(500), brick(870)), false);
  assert.equal(mayMove(brick(900), brick(870)), true);
  assert.equal(mayMove(brick(960), brick(900, 70)), true, "hosts wait for the full brick");
});

test("a rebuild counts hidden bytes as free, and other background work does not", () => {
  const scattered = brick(800, 100);
  assert.deepEqual([mayTake(scattered, "repair"), mayTake(scattered, "background")], [true, false]);
  assert.equal(mayTake(brick(870), "repair"), false);
});

test("a drain makes rebalancing relieve a tight brick only from feature level 2 on", () => {
  const bricks = { 1: brick(900), 2: { ...brick(100), moving: true } };
  const closedAt = (level: number) => closedBricks({ bricks, level } as unknown as ClusterState);
  assert.deepEqual([closedAt(1), closedAt(2)], [[], [bricks[1]]]);
});
