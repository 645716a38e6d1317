import assert from "node:assert/strict";
import { test } from "node:test";
import { Branches } from "../../../brick/cluster/branches.ts";
import { widenedVolumes } from "../../../brick/cluster/cluster-state.ts";
import { red, SnapshotScene } from "../testing/snapshot-scene.ts";

const protect = (copies: number) => ({ type: "protectVolume", name: "red", copies }) as const;

/** The volume's configured number of copies, and the number that all its data has. */
function copiesOf({ state }: SnapshotScene, name = "red"): number[] {
  const { copies, copiesMade = copies } = state.volumes[name]!;
  return [copies, copiesMade];
}

test("a raised copy count is recorded as reached only once the copies exist", () => {
  const cluster = new SnapshotScene();
  cluster.ok(protect(3));
  assert.deepEqual(copiesOf(cluster), [3, 2]);
  assert.equal(cluster.refused(protect(3)), "no_change");
  // The count is raised again, so a late `copiesMade` for 3 copies must be refused.
  cluster.ok(protect(4));
  assert.equal(cluster.refused({ type: "copiesMade", uuid: red, copies: 3 }), "no_change");
  assert.deepEqual(copiesOf(cluster), [4, 2]);
  cluster.ok({ type: "copiesMade", uuid: red, copies: 4 });
  assert.deepEqual(copiesOf(cluster), [4, 4]);
  cluster.ok(protect(1));
  assert.deepEqual(copiesOf(cluster), [1, 1]);
  assert.deepEqual(widenedVolumes(cluster.state), []);
  for (const copies of [0, 5]) assert.equal(cluster.refused(protect(copies)), "bad_value");
  assert.equal(cluster.refused({ ...protect(2), name: "blue" }), "unknown");
});

test("snapshots of the volume get as many copies as it does", () => {
  const cluster = new SnapshotScene();
  const first = cluster.take("first", [red]);
  const rollBack = (snapshot: string) => {
    const undo = cluster.take(snapshot, [red]);
    cluster.ok({ type: "rollbackVolume", uuid: red, to: cluster.pointOf(first, red), undo });
  };
  rollBack("second");
  // After the next rollback, only the undo snapshot still reads this line of the volume's history.
  const { branch } = cluster.state.volumes.red!;
  rollBack("third");
  const branches = new Branches();
  assert.equal(branches.copiesOf(cluster.state, branch), 2);
  cluster.ok(protect(3));
  assert.equal(branches.copiesOf(cluster.state, branch), 3);
  cluster.ok({ type: "copiesMade", uuid: red, copies: 3 });
  assert.equal(branches.copiesBetween(cluster.state, branch, 1, 2)!.copiesMade, 3);
});
