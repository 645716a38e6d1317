import assert from "node:assert/strict";
import { test } from "node:test";
import type { Brick } from "../../../api/resources/cluster-resources.ts";
import { sampleCluster } from "../../testing/sample-cluster.ts";
import { stateOf } from "./brick-state.ts";

test("a draining brick shows Draining while its job runs, and Drained afterwards", () => {
  const { "1": brick } = sampleCluster().live.bricks;
  const job: Brick["job"] = { kind: "drain", state: "running", what: "moving the data of brick 1" };
  const draining = { ...brick!, status: "draining" as const };
  assert.equal(stateOf(brick!).word, "Up");
  assert.equal(stateOf({ ...draining, job }).word, "Draining");
  assert.equal(stateOf(draining).word, "Drained");
});

test("a brick that is down shows why, if it was stopped or its disk hangs", () => {
  const down = { ...sampleCluster().live.bricks[1]!, status: "down", reachable: false } as const;
  assert.equal(stateOf(down).word, "Down");
  assert.equal(stateOf({ ...down, condition: "stopped" }).word, "Stopped");
  assert.equal(stateOf({ ...down, condition: "disk_hung" }).word, "Hung disk");
});
