import assert from "node:assert/strict";
import { test } from "node:test";
import { red, SnapshotScene } from "../state/testing/snapshot-scene.ts";
import { uuid } from "../state/testing/test-cluster.ts";
import { usedSpace } from "./project-meter.ts";
import { projectBytes } from "./project-space.ts";

/** Project "lab" is known to use 1000 bytes. Brick 1 leads all shards. */
function labState() {
  const cluster = new SnapshotScene();
  cluster.ok({ type: "createProject", name: "lab" });
  cluster.ok({ type: "moveVolume", name: "red", project: "lab" });
  cluster.ok({ type: "noteUsedSpace", used: [{ name: "lab", usedBytes: 1000 }] });
  return cluster.state;
}

function report(bytes: number, shards: readonly number[]) {
  const projectBytes: [string, number][] = [["lab", bytes]];
  return { projectBytes, mappedShards: shards.length, past: { shards: [...shards], branches: [] } };
}

test("while a shard is not counted, used space may rise but not fall", () => {
  const state = labState();
  const { shards } = state.volumes.red!;
  const used = (bytes: number, counted: readonly number[]) =>
    usedSpace(state, new Map([[1, report(bytes, counted)]])).get("lab");
  assert.equal(usedSpace(state, new Map()).get("lab"), 1000);
  assert.equal(used(10, []), 1000);
  assert.equal(used(2000, []), 2000);
  assert.equal(used(10, shards), 10);
});

test("a shard that its former primary still reports is counted once", () => {
  const state = labState();
  const both = [1, 2].map((brick) => [brick, report(700, state.volumes.red!.shards)] as const);
  assert.equal(usedSpace(state, new Map(both)).get("lab"), 700);
});

test("a project pays for the copies that its own clones add to their source", () => {
  const cluster = new SnapshotScene();
  cluster.ok({ type: "createProject", name: "lab" });
  cluster.ok({ type: "moveVolume", name: "red", project: "lab" });
  cluster.ok({ type: "protectVolume", name: "red", copies: 1 });
  cluster.clone("copy", red, cluster.take("noon", [red]), uuid(103));
  cluster.ok({ type: "protectVolume", name: "copy", copies: 3 });
  const mapped = new Map([[cluster.state.volumes.red!.branch, 1000]]);
  assert.deepEqual(projectBytes(cluster.state, mapped, new Map()), [["lab", 3000]]);
  cluster.ok({ type: "moveVolume", name: "copy" });
  assert.deepEqual(projectBytes(cluster.state, mapped, new Map()), [["lab", 1000]]);
});
