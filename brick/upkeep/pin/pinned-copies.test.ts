import assert from "node:assert/strict";
import { test } from "node:test";
import { red, SnapshotScene } from "../../../control/state/testing/snapshot-scene.ts";
import { pastBranch } from "../../cluster/branch-numbers.ts";
import { Branches } from "../../cluster/branches.ts";
import { pinsOfEntry } from "./pinned-copies.ts";

test("new hints for a record that only a snapshot reads concern the volume's pinned copy", () => {
  const cluster = new SnapshotScene();
  const { branch, generation } = cluster.pointOf(cluster.take("first", [red]), red);
  cluster.ok({ type: "pinVolume", name: "red", brick: 3 });
  const hints = [{ grain: 0, generation, key: Buffer.alloc(32, 1), holders: [1, 2] }];
  const entry = { branch: pastBranch(branch), epoch: 0, generation: 0, hints };
  const pins = pinsOfEntry(new Branches(), cluster.state, entry);
  assert.deepEqual(pins, [{ uuid: red, brick: 3 }]);
});
