import assert from "node:assert/strict";
import { test } from "node:test";
import type { ShardRecord } from "../../../brick/cluster/cluster-state.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { ClusterScene } from "../rules/testing/cluster-scene.ts";
import { volumeName } from "../sim-cluster.ts";

/** Tests that a volume's shards move to its gateway (control/planning/shard-gateways.ts). */

const runGrains = 1024;
const transferMs = 60_000;

function shardsOf(scene: ClusterScene): ShardRecord[] {
  const { shards } = scene.state.volumes[volumeName]!;
  return shards.map((shard) => scene.state.shards[shard]!);
}

function isLedBy(scene: ClusterScene, brick: BrickNumber): boolean {
  return shardsOf(scene).every(
    ({ primary, candidates, members }) =>
      primary === brick && candidates.length === 0 && members.length === 2,
  );
}

/** The bricks that hold replicas of the volume's shards. */
function keepers(scene: ClusterScene): BrickNumber[] {
  return [...new Set(shardsOf(scene).flatMap(({ members }) => members))];
}

async function writeAll(scene: ClusterScene, through: BrickNumber, text: string): Promise<void> {
  for (let run = 0; run < 4; run += 1)
    await scene.write(through, run * runGrains, `${text} ${run}`);
}

async function readAll(scene: ClusterScene, through: BrickNumber): Promise<string[]> {
  const found: string[] = [];
  for (let run = 0; run < 4; run += 1) found.push(await scene.read(through, run * runGrains));
  return found;
}

function texts(text: string): string[] {
  return [0, 1, 2, 3].map((run) => `${text} ${run}`);
}

test("a new volume's shards move to its gateway, and small writes stay on two bricks", async () => {
  const scene = await ClusterScene.begin({ bricks: 4, shardCount: 8, shardSpan: 2 });
  await scene.read(4, 0);
  await scene.until(() => isLedBy(scene, 4));
  await writeAll(scene, 4, "first");
  assert.equal(scene.transferBytes, 0);
  const kept = keepers(scene);
  assert.equal(kept.length, 2);
  for (let run = 0; run < 4; run += 1) {
    assert.deepEqual(scene.copiesOf(run * runGrains).sort(), [...kept].sort());
  }
  // The volume's data is in exactly its own two shards.
  assert.equal(shardsOf(scene).length, 2);
});

test("a gateway's reboot moves no map records and copies no chunks", async () => {
  const scene = await ClusterScene.begin({ bricks: 4, shardCount: 8, shardSpan: 2 });
  await scene.read(2, 0);
  await scene.until(() => isLedBy(scene, 2));
  await writeAll(scene, 2, "before");
  // Wait for the periodic report that tells the planner which shards hold data.
  await scene.run(1000);
  const kept = keepers(scene);
  const heir = scene.otherThan(...kept);
  scene.crash(2);
  await scene.until(() => scene.isDown(2));
  assert.deepEqual(await readAll(scene, heir), texts("before"));
  await scene.run(transferMs / 4);
  await scene.start(2);
  await scene.back(2);
  assert.deepEqual(await readAll(scene, heir), texts("before"));
  assert.deepEqual(keepers(scene).sort(), [...kept].sort());
  assert.equal(scene.transferBytes, 0);
  assert.equal(scene.cluster.copiedBytes, 0);
  // Once the new gateway has served the volume for long, the map moves there. Chunks do not.
  await scene.until(() => isLedBy(scene, heir), 3 * transferMs);
  assert.deepEqual(await readAll(scene, heir), texts("before"));
  await writeAll(scene, heir, "after");
  assert.deepEqual(await readAll(scene, heir), texts("after"));
  assert.equal(scene.cluster.copiedBytes, 0);
});
