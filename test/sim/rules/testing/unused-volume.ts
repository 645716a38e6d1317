import assert from "node:assert/strict";
import { type BrickNumber, grainBytes } from "../../../../brick/sizes.ts";
import { SimCluster } from "../../sim-cluster.ts";

export const name = "second";
export const uuid = "2".repeat(32);
export const content = Buffer.alloc(grainBytes, 7);

/** A cluster whose shards all belong to a volume that `brick` serves, and an unused volume. */
export async function withUnusedVolume(bricks = 3) {
  const cluster = await SimCluster.start({ bricks, shardCount: 2, shardsPerBrick: 8 });
  const brick = cluster.bricks.findLast((number) => number !== cluster.raftLeader)!;
  await cluster.disk.writeText(brick, 0, "first");
  await cluster.addVolume(name, uuid);
  await cluster.run(2_000);
  assert.deepEqual(cluster.node(brick).control.state().volumes[name]!.shards, [0, 1]);
  return { cluster, brick };
}

export async function useFirst(cluster: SimCluster, through: BrickNumber): Promise<void> {
  const written = cluster.volumeAt(through, name)!.write(0, [content]);
  assert.ok((await cluster.world.complete(written)).ok);
  assert.deepEqual(cluster.state.volumes[name]!.shards, [2, 3]);
}
