import assert from "node:assert/strict";
import { test } from "node:test";
import { pastBranch } from "./branch-numbers.ts";
import { Branches, liveGeneration } from "./branches.ts";
import type { ClusterState, Point, VolumeRecord } from "./cluster-state.ts";
import { encodeRecoveryPoints } from "./recovery-points.ts";

/** Describes the test's volumes, keyed by branch number. The tuple labels name the values. */
type Volumes = { [branch: string]: [copies: number, generation: number, ...origins: Point[]] };

function stateOf(volumes: Volumes, snapshots: readonly Point[] = [], deleted: Volumes = {}) {
  const recordsOf = (of: Volumes) =>
    Object.fromEntries(
      Object.entries(of).map(([branch, [copies, generation, ...origins]]) => {
        const record: Partial<VolumeRecord> = {
          branch: Number(branch),
          copies,
          generation,
          origins,
        };
        return [`volume${branch}`, record];
      }),
    );
  const snapshotOf = (point: Point, at: number) => {
    return { id: `snapshot${at}`, volumes: { uuid: { ...point, origins: [] } } };
  };
  // The volume that owns the snapshots. It now writes to another branch, as after a rollback.
  const past = { uuid: "uuid", branch: 9, copies: 3, generation: 9, origins: [] };
  return {
    volumes: { ...recordsOf(volumes), ...(snapshots.length > 0 && { past }) },
    deleted: recordsOf(deleted),
    snapshots: snapshots.map(snapshotOf),
    pendingSnapshots: {},
    journals: {},
    branchNext: 10,
  } as unknown as ClusterState;
}

test("a history branch is kept while a volume, deleted volume or snapshot reads it", () => {
  const branches = new Branches();
  assert.equal(branches.copiesOf(stateOf({ 1: [2, 1] }), 1), 2);
  assert.equal(branches.copiesOf(stateOf({}, [], { 1: [2, 1] }), 1), 2);
  assert.equal(branches.copiesOf(stateOf({}, [{ branch: 1, generation: 2 }]), 1), 3);
  assert.equal(branches.copiesOf(stateOf({}, [{ branch: 1, generation: 2 }]), pastBranch(1)), 3);
  assert.equal(branches.copiesOf(stateOf({}), 1), null);
});

test("a clone keeps its source data alive, at the clone's number of copies", () => {
  const branches = new Branches();
  const state = stateOf({ 5: [4, 1, { branch: 3, generation: 7 }, { branch: 1, generation: 2 }] });
  assert.equal(branches.copiesOf(state, 1), 4);
  assert.equal(branches.isWritten(state, 1), false);
  assert.deepEqual(branches.originsOf(state, 5), [
    { branch: 3, generation: 7 },
    { branch: 1, generation: 2 },
  ]);
  assert.equal(branches.isReadBetween(state, 3, 6, 7), true);
  assert.equal(branches.isReadBetween(state, 3, 7, liveGeneration), false);
});

test("data is kept for a pending snapshot and for every recovery point of a journal", () => {
  const branches = new Branches();
  const volume = { uuid: "a", branch: 3, copies: 2, generation: 9, origins: [] };
  const origins = [{ branch: 1, generation: 4 }];
  const recoveryPoints = encodeRecoveryPoints(
    [5, 8].map((generation) => ({ generation, clusterS: generation, wallS: generation })),
  );
  const state = {
    volumes: { a: volume },
    deleted: {},
    snapshots: [],
    pendingSnapshots: { id: { volumes: { a: { branch: 3, generation: 9, origins } } } },
    journals: { a: { lines: [{ branch: 2, origins, sizeBytes: 1, recoveryPoints }] } },
    branchNext: 10,
  } as unknown as ClusterState;
  const isRead = (branch: number, generation: number) =>
    branches.isReadBetween(state, branch, generation - 1, generation);
  assert.deepEqual(
    [5, 6, 7, 8].map((generation) => isRead(2, generation)),
    [true, false, false, true],
  );
  assert.deepEqual([isRead(3, 8), isRead(3, 9)], [false, true]);
  assert.deepEqual([isRead(1, 4), branches.copiesOf(state, 1)], [true, 2], "the origins of both");
});

test("data that is too new to appear in the cluster state is treated as in use", () => {
  const branches = new Branches();
  const state = stateOf({ 1: [2, 4] });
  assert.equal(branches.isReadBetween(state, 1, 1, 4), false);
  assert.equal(branches.isReadBetween(state, 1, 1, 5), true, "a newer generation than it has");
  assert.equal(branches.isReadBetween(state, 10, 1, 1), true, "a newer branch than it has");
  assert.equal(branches.isReadBetween(state, 1, 4, liveGeneration), true, "the volume itself");
  assert.notEqual(branches.copiesOf(state, 10), null);
  assert.equal(branches.copiesOf(state, 10, 0), 0);
  assert.equal(branches.originsOf(state, 10), null);
  assert.equal(branches.originsOf(state, 3), null, "its volume was rolled back, or destroyed");
});

test("reads through a clone are distinguished from reads by a volume or its snapshots", () => {
  const branches = new Branches();
  const origin = { branch: 3, generation: 7 };
  const state = stateOf({ 3: [2, 9], 5: [4, 1, origin] }, [{ branch: 3, generation: 9 }]);
  assert.equal(branches.isReadBetween(state, 3, 2, 8), true);
  assert.equal(branches.isReadDirectlyBetween(state, 3, 2, 8), false);
  assert.equal(branches.isReadDirectlyBetween(state, 3, 2, 9), true);
  assert.deepEqual(
    branches.clonesBetween(state, 3, 2, 8).map(({ points }) => points[0]!.branch),
    [5],
  );
  assert.deepEqual(branches.clonesBetween(state, 3, 7, liveGeneration), []);
  assert.deepEqual(
    [3, 5, 6].map((branch) => branches.generationOf(state, branch)),
    [9, 1, 0],
  );
});

test("a clone's copies count for the version that it reads, and a volume's for all of its own", () => {
  const copiesIn = (volumes: Volumes, after: number, upTo: number) =>
    new Branches().copiesBetween(stateOf(volumes), 1, after, upTo)?.copies;
  const wide: Volumes = { 1: [2, 5], 2: [3, 1, { branch: 1, generation: 3 }] };
  assert.deepEqual([copiesIn(wide, 2, 3), copiesIn(wide, 1, liveGeneration)], [3, 3]);
  assert.deepEqual([copiesIn(wide, 1, 2), copiesIn(wide, 3, liveGeneration)], [2, 2]);
  // A snapshot of generation 6, which this state lacks, may read the record too.
  assert.equal(copiesIn({ 1: [3, 5], 2: [1, 1, { branch: 1, generation: 3 }] }, 2, 6), 3);
});
