import assert from "node:assert/strict";
import { test } from "node:test";
import { makeCluster } from "../../../test/testing/volume/gateway-bench.ts";
import { transferNames } from "../../../tools/endisk/transfer/leftovers.ts";
import type { ClusterState, SnapshotRecord } from "../../cluster/cluster-state.ts";
import { type Release, releaseBetween } from "./released-data.ts";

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

test("what END deletes as a routine hurries no collection, and what an operator deletes does", () => {
  const { state } = makeCluster(1);
  const { id } = scheduled;
  const takenAgo = (ms: number) => [
    { ...scheduled, scheduled: false, takenMs: state.wallTimeMs - ms },
  ];
  const [snapshots, backedUp] = [takenAgo(60_000), [{ snapshot: id }]];
  const withVolume = (name: string) => ({
    volumes: { ...state.volumes, [name]: { name, uuid: id, branch: 99 } },
  });
  const cases: [before: object, Release, after?: object][] = [
    [{ snapshots }, "deleted"],
    [{ snapshots, mirrors: { db: { snapshot: id } } }, "expired"],
    [{ snapshots, mirrors: { db: { recovery: id } } }, "expired"],
    [{ snapshots: takenAgo(100), mirrors: { db: { snapshot: id } } }, "brief"],
    [{ snapshots, backupRuns: { run: { snapshot: id } } }, "expired"],
    [{ snapshots, backedUp }, "expired"],
    [{ snapshots, backedUp }, "deleted", { backedUp }],
    [withVolume(transferNames("export", "db", id).volume), "expired"],
    [withVolume(transferNames("import", "db", id).volume), "deleted"],
  ];
  for (const [before, release, after] of cases) {
    assert.equal(
      releaseBetween({ ...state, ...before }, { ...state, ...after }),
      release,
      JSON.stringify(before),
    );
  }
});
