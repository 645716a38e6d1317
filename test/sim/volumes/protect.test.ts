import assert from "node:assert/strict";
import { test } from "node:test";
import { widenedVolumes } from "../../../brick/cluster/cluster-state.ts";
import { volumeName } from "../sim-cluster.ts";
import { RepairScene } from "../testing/repair-scene.ts";

/** For each mapped chunk, counts the bricks that are listed in the map and really store it. */
function copiesOf(scene: RepairScene): number[] {
  const { nodes } = scene.cluster;
  return [...scene.extents()].map(
    ({ key, holders }) => holders.filter((brick) => nodes.get(brick)?.store.chunks.has(key)).length,
  );
}

const protect = (copies: number) => ({ type: "protectVolume", name: volumeName, copies }) as const;

test("raising a volume to three copies completes although the copying brick crashes", async () => {
  const scene = new RepairScene(91, { bricks: 5 });
  await scene.begin();
  await scene.fill(1, 200);
  const { cluster } = scene;
  const { world } = cluster;
  // Create another three-copy volume first, so that the change needs no new map replicas.
  await cluster.submit({
    type: "createVolume",
    name: "disk1",
    uuid: "fedcba9876543210".repeat(2),
    sizeBytes: cluster.options.volumeBytes,
    copies: 3,
    degradedWrites: true,
  });
  await cluster.settled();
  await world.runFor(5_000);
  assert.equal(cluster.copiedBytes, 0);
  await cluster.submit(protect(3));
  // This brick leads the volume's shards, so it makes the copies.
  const [primary] = scene.state.shards.map((shard) => shard.primary);
  await world.runUntil(() => cluster.copiedBytes > 0);
  cluster.crash(primary!);
  await world.runFor(5_000);
  assert.equal(widenedVolumes(scene.state).length, 1, "copies are still missing");
  cluster.start(primary!);
  await world.runUntil(() => widenedVolumes(scene.state).length === 0, 600_000);
  await cluster.settled();
  for (const copies of copiesOf(scene)) assert.ok(copies >= 3, `${copies} copies`);
  // With three copies, the data survives two bricks being down.
  cluster.crash(2);
  cluster.crash(3);
  await scene.readBack(5);
});

test("lowering a volume's copy count promptly frees the surplus copies, and only those", async () => {
  const scene = new RepairScene(92, { bricks: 4, copies: 3 });
  await scene.begin();
  const { cluster } = scene;
  const there = (key: Buffer) =>
    [...cluster.nodes.values()].filter(({ store }) => store.chunks.has(key)).length;
  assert.ok([...scene.extents()].every(({ key }) => there(key) === 3));
  await cluster.submit(protect(2));
  const isTrimmed = () => {
    const all = copiesOf(scene);
    assert.ok(all.every((copies) => copies >= 2));
    return all.length > 0 && [...scene.extents()].every(({ key }) => there(key) === 2);
  };
  // Regular garbage collection could take up to an hour to start.
  await cluster.world.runUntil(isTrimmed, 60_000);
  assert.equal(cluster.copiedBytes, 0);
  await scene.readBack(4);
});
