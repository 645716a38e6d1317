import assert from "node:assert/strict";
import { test } from "node:test";
import { red, SnapshotScene } from "../../../control/state/testing/snapshot-scene.ts";
import { pastBranch } from "../../cluster/branch-numbers.ts";
import { Branches } from "../../cluster/branches.ts";
import { pinsOfRecord } from "../../cluster/placement/redundancy.ts";
import { committedChunks } from "./committed-chunks.ts";

test("new hints concern the pinned copies that read their record, and no others", () => {
  const cluster = new SnapshotScene();
  const { branch, generation } = cluster.pointOf(cluster.take("first", [red]), red);
  cluster.ok({ type: "pinVolume", name: "red", brick: 3 });
  const pinsOfPast = (generation: number) => {
    const hint = { grain: 0, generation, key: Buffer.alloc(32, 1), holders: [1, 2] };
    const table = { get: () => ({ generation: generation - 1, extents: [hint] }) };
    const entry = { kind: "rehint", branch: pastBranch(branch), generation: 0, hints: [hint] };
    const [record] = committedChunks({ table, metadata: {} } as never, entry as never);
    assert.deepEqual(record!.chunks, [hint]);
    return pinsOfRecord(new Branches(), cluster.state, record!);
  };
  assert.deepEqual(pinsOfPast(generation), [{ uuid: red, brick: 3 }]);
  assert.deepEqual(pinsOfPast(generation + 1), []);
});
