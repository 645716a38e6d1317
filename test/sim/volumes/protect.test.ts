import assert from "node:assert/strict";
import { test } from "node:test";
import { widenedVolumes } from "../../../brick/cluster/cluster-state.ts";
import { type SimCluster, volumeName } from "../sim-cluster.ts";
import { bricksWith, extentsOf, startWithData } from "../testing/replication.ts";

/** For each mapped chunk, counts the bricks that are listed in the map and really store it. */
function copiesOf(cluster: SimCluster): number[] {
  const { nodes } = cluster;
  return extentsOf(cluster).map(
    ({ key, holders }) => holders.filter((brick) => nodes.get(brick)?.store.chunks.has(key)).length,
  );
}

const protect = (copies: number) => ({ type: "protectVolume", name: volumeName, copies }) as const;

test("raising a volume to three copies completes although the copying brick crashes", async () => {
  const cluster = await startWithData({ bricks: 5, shardCount: 4 });
  await cluster.disk.fill(200);
  const { world } = cluster;
  // Create another three-copy volume first, so that the change needs no new map replicas.
  await cluster.volume("disk1", { copies: 3 });
  await cluster.settled();
  await world.runFor(5_000);
  assert.equal(cluster.copiedBytes, 0);
  await cluster.submit(protect(3));
  // This brick leads the volume's shards, so it makes the copies.
  const [primary] = cluster.state.shards.map((shard) => shard.primary);
  await world.runUntil(() => cluster.copiedBytes > 0);
  cluster.crash(primary!);
  await world.runFor(5_000);
  assert.equal(widenedVolumes(cluster.state).length, 1, "copies are still missing");
  cluster.start(primary!);
  await world.runUntil(() => widenedVolumes(cluster.state).length === 0, 600_000);
  await cluster.settled();
  for (const copies of copiesOf(cluster)) assert.ok(copies >= 3, `${copies} copies`);
  // With three copies, the data survives two bricks being down.
  cluster.crash(2);
  cluster.crash(3);
  await cluster.disk.verify({ through: 5 });
});

test("lowering a volume's copy count promptly frees the surplus copies, and only those", async () => {
  const cluster = await startWithData({ copies: 3 });
  const there = (key: Buffer) => bricksWith(cluster, key).length;
  assert.ok(extentsOf(cluster).every(({ key }) => there(key) === 3));
  await cluster.submit(protect(2));
  const isTrimmed = () => {
    const all = copiesOf(cluster);
    assert.ok(all.every((copies) => copies >= 2));
    return all.length > 0 && extentsOf(cluster).every(({ key }) => there(key) === 2);
  };
  // Regular garbage collection could take up to an hour to start.
  await cluster.until(isTrimmed);
  assert.equal(cluster.copiedBytes, 0);
  await cluster.disk.verify({ through: 4 });
});
