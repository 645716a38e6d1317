import assert from "node:assert/strict";
import { test } from "node:test";
import { noOwner } from "../../chunk/owner.ts";
import type { SpacePressure } from "../../cluster/brick-reports.ts";
import type { BrickRecord, ClusterState } from "../../cluster/cluster-state.ts";
import { domainCount } from "../../cluster/placement/failure-domain.ts";
import { rebalancingBricks } from "../../cluster/placement/fair-share.ts";
import { lastingPlacement } from "../../cluster/placement/placement.ts";
import type { Extent } from "../../map/table/grain.ts";
import { Prng } from "../../platform/prng.ts";
import { type BrickNumber, GiB } from "../../sizes.ts";
import { planMove } from "./balance-plan.ts";

/** Builds a cluster state with bricks numbered from 1. By default they are up and half full. */
function stateOf(...bricks: Partial<BrickRecord>[]): ClusterState {
  const usual = { status: "up", reachable: true, domain: "", full: false };
  const records = bricks.map((facts, at) => {
    const space = { capacityBytes: GiB, usedBytes: GiB / 2 };
    return [at + 1, { ...usual, ...space, number: at + 1, ...facts }];
  });
  return { bricks: Object.fromEntries(records) } as ClusterState;
}

const prng = new Prng(1);
const keys = Array.from({ length: 400 }, () => prng.fill(Buffer.alloc(32)));

function extentOf(key: Buffer, holders: readonly BrickNumber[]): Extent {
  return {
    firstSector: 0,
    sectorCount: 8,
    chunkSector: 0,
    chunkSectors: 8,
    key,
    owner: noOwner,
    holders,
  };
}

function move(state: ClusterState, key: Buffer, holders: readonly BrickNumber[], copies = 2) {
  return planMove(state, { copies, pins: [] }, extentOf(key, holders));
}

/** Maps each chunk key to the bricks it would be placed on if only the first `bricks` existed. */
function placed(state: ClusterState, bricks: number): Map<Buffer, BrickNumber[]> {
  const first = Object.entries(state.bricks).slice(0, bricks);
  const before = lastingPlacement({ ...state, bricks: Object.fromEntries(first) }, 2);
  return new Map(keys.map((key) => [key, before.order(key).slice(0, 2)]));
}

const empty = { usedBytes: 0, rebalancing: true } as const;

test("a newly added brick gets about its share of chunks, and no chunk moves twice", () => {
  const state = stateOf({}, {}, {}, empty);
  const at = placed(state, 3);
  let moves = 0;
  for (let walk = 0; walk < 3; walk += 1) {
    for (const [key, holders] of at) {
      const planned = move(state, key, holders);
      if (planned === null) continue;
      assert.equal(walk, 0, "a chunk is moved once");
      assert.deepEqual(planned.targets, [4]);
      assert.equal(planned.kept.length, 1);
      at.set(key, [...planned.kept, ...planned.targets]);
      moves += 1;
    }
  }
  // With two copies of each chunk, the new brick should get a copy of about half the chunks.
  assert.ok(moves > 0.4 * keys.length && moves < 0.6 * keys.length, `${moves} moves`);
});

test("chunks move only to bricks marked as rebalance targets, however empty others are", () => {
  const state = stateOf({}, {}, {}, { usedBytes: 0 });
  assert.equal(rebalancingBricks(state), "");
  for (const [key, holders] of placed(state, 3)) assert.equal(move(state, key, holders), null);
});

test("nothing moves to a brick that is down, full, bypassed, draining or failed", () => {
  for (const facts of [
    { status: "down", reachable: false },
    { status: "draining" },
    { status: "failed", reachable: false },
    { full: true },
    { isBypassed: true },
  ] as const) {
    const state = stateOf({}, {}, {}, { ...empty, ...facts });
    assert.equal(rebalancingBricks(state), "");
    for (const [key, holders] of placed(state, 3)) assert.equal(move(state, key, holders), null);
  }
});

test("a chunk is not moved if it lacks a copy or has one on a down or draining brick", () => {
  const away = stateOf({}, { status: "down", reachable: false }, {}, empty);
  const leaving = stateOf({}, { status: "draining" }, {}, empty);
  for (const key of keys) {
    assert.equal(move(away, key, [1, 2]), null);
    assert.equal(move(leaving, key, [1, 2]), null);
    assert.equal(move(away, key, [1]), null);
  }
});

test("a move never reduces a chunk's failure domains, even to relieve the fullest brick", () => {
  const full = { domain: "b", usedBytes: (3 * GiB) / 4 };
  const state = stateOf({ domain: "a" }, full, full, { ...empty, domain: "a" });
  let moves = 0;
  for (const key of keys) {
    for (const holders of [
      [1, 2],
      [1, 3],
    ]) {
      const planned = move(state, key, holders);
      if (planned === null) continue;
      moves += 1;
      assert.equal(domainCount(state, [...planned.kept, ...planned.targets]), 2);
    }
  }
  assert.ok(moves > 0.3 * keys.length, `${moves} moves`);
});

test("the copy on the fullest brick moves first", () => {
  const state = stateOf({ usedBytes: GiB / 4 }, { usedBytes: (3 * GiB) / 4 }, {}, empty, empty);
  for (const key of keys) {
    const ideal = lastingPlacement(state, 2).order(key).slice(0, 2);
    const planned = move(state, key, [1, 2]);
    if (ideal.includes(1) || ideal.includes(2) || planned === null) continue;
    assert.deepEqual(planned.kept, [1]);
  }
});

test("a full brick gives only its share to one of another class, so nothing moves back", () => {
  const pressure = { reserveBytes: 0, storedBytes: GiB, deadBytes: 0 } as SpacePressure;
  const full = { usedBytes: GiB, full: true, pressure };
  const state = stateOf(
    { ...full, domain: "a", deviceClass: "hdd" },
    { ...empty, domain: "a", deviceClass: "ssd" },
    { ...full, domain: "b", deviceClass: "ssd" },
  );
  const moves = keys.filter((key) => move(state, key, [1, 3]) !== null).length;
  assert.ok(moves > 0.4 * keys.length && moves < 0.6 * keys.length, `${moves} moves`);
});
