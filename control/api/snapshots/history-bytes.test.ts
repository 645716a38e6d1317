import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import type { BrickStats } from "../../node/brick-stats.ts";
import { HistoryBytes } from "./history-bytes.ts";

/** Two volumes, of which each has two of the four shards. */
const state = {
  shards: [{}, {}, {}, {}],
  volumes: {
    a: { uuid: "a", shards: [0, 1], branch: 5 },
    b: { uuid: "b", shards: [2, 3], branch: 1 },
  },
  deleted: {},
} as unknown as ClusterState;

const snapshot = (generation: number, ...branches: [uuid: string, branch: number][]) => {
  const parts = branches.map(([uuid, branch]) => {
    return [uuid, { branch, generation, origins: [], sizeBytes: 1 }] as const;
  });
  return { volumes: Object.fromEntries(parts) };
};

function report(shards: number[], branch: number, ...snapshotBytes: [number, number][]) {
  const counted = { branch, bytes: 1000, recoveryPointBytes: 7, snapshotBytes };
  return { past: { shards, branches: [counted] } } satisfies Pick<BrickStats, "past">;
}

test("a snapshot's exclusive bytes are summed over the shards of all its volumes", () => {
  const reports = [report([0, 2], 5, [3, 10], [4, 99]), report([1, 3], 5, [3, 20])];
  const bytes = new HistoryBytes(state, [...reports, report([], 1, [3, 400])]);
  assert.equal(bytes.ofSnapshot(snapshot(3, ["a", 5])), 30);
  assert.equal(bytes.ofSnapshot(snapshot(3, ["a", 5], ["b", 1])), 430);
  assert.equal(bytes.ofSnapshot(snapshot(5, ["a", 5])), 0);
  const line = { branch: 5, origins: [], sizeBytes: 1, recoveryPoints: "" };
  assert.equal(bytes.ofJournal("a", { lines: [line, line] }), 14);
});

test("exclusive bytes are unknown until all shards of the volume are counted", () => {
  const bytes = new HistoryBytes(state, [report([0, 1], 5, [3, 10])]);
  assert.equal(bytes.ofSnapshot(snapshot(3, ["a", 5])), 10);
  assert.equal(bytes.ofSnapshot(snapshot(3, ["a", 5], ["b", 1])), undefined);
  assert.equal(bytes.ofJournal("b", { lines: [] }), undefined);
});
