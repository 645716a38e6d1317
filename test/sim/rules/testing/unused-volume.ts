import assert from "node:assert/strict";
import { type BrickNumber, grainBytes } from "../../../../brick/sizes.ts";
import { ClusterScene } from "./cluster-scene.ts";

export const name = "second";
export const uuid = "2".repeat(32);
export const content = Buffer.alloc(grainBytes, 7);

/** A cluster whose shards all belong to a volume that `brick` serves, and an unused volume. */
export async function withUnusedVolume(bricks = 3) {
  const scene = await ClusterScene.begin({ bricks, shardCount: 2, shardsPerBrick: 8 });
  const brick = scene.cluster.bricks.findLast((number) => number !== scene.raftLeader)!;
  await scene.write(brick, 0, "first");
  await scene.cluster.addVolume(name, uuid);
  await scene.run(2_000);
  assert.deepEqual(scene.node(brick).control.state().volumes[name]!.shards, [0, 1]);
  return { scene, brick };
}

export async function useFirst({ cluster }: ClusterScene, through: BrickNumber): Promise<void> {
  const written = cluster.volumeAt(through, name)!.write(0, [content]);
  assert.ok((await cluster.world.complete(written)).ok);
  assert.deepEqual(cluster.anyNode()!.control.state().volumes[name]!.shards, [2, 3]);
}
