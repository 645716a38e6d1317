import assert from "node:assert/strict";
import { test } from "node:test";
import { SnapshotScene } from "../state/testing/snapshot-scene.ts";
import { usedSpace } from "./project-meter.ts";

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
