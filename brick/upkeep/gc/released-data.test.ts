import assert from "node:assert/strict";
import { test } from "node:test";
import { makeCluster } from "../../../test/testing/volume/gateway-bench.ts";
import type { ClusterState, SnapshotRecord } from "../../cluster/cluster-state.ts";
import { releaseBetween } from "./released-data.ts";

const scheduled: SnapshotRecord = {
  id: "5".repeat(32),
  name: "hourly",
  scheduled: true,
  takenMs: 0,
  lockedUntilMs: 0,
  volumes: {},
};

test("trimming a journal for space counts as deletion, even if a snapshot also expired", () => {
  const { state } = makeCluster(1);
  const before = { ...state, snapshots: [scheduled] };
  assert.equal(releaseBetween(before, state), "expired");
  const after: ClusterState = {
    ...state,
    journals: {},
    journalSpaceFreed: { atMs: 1, markedMs: 0, epoch: 1 },
  };
  assert.equal(releaseBetween(before, after), "deleted");
});

test("the end of a flattening releases data, and its beginning does not", () => {
  const { state } = makeCluster(1);
  const during = { ...state, flattenings: [{ branch: 9, origins: [], shardsLeft: [0] }] };
  assert.equal(releaseBetween(state, during), null);
  assert.equal(releaseBetween(during, state), "expired");
});
