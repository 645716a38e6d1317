import assert from "node:assert/strict";
import { test } from "node:test";
import { brickOf, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { RepairScene } from "../testing/repair-scene.ts";

/** For each mapped chunk: how many copies the map lists, and how many really exist. */
function copiesOf(scene: RepairScene): { named: number; there: number }[] {
  const nodes = [...scene.cluster.nodes.values()];
  return [...scene.extents()].map(({ key, holders }) => {
    const there = nodes.filter(({ store }) => store.chunks.has(key)).length;
    return { named: holders.length, there };
  });
}

/** Runs until every chunk has exactly `copies` copies, and checks that none ever has fewer. */
async function trimmedTo(scene: RepairScene, copies: number): Promise<void> {
  const isTrimmed = () => {
    const all = copiesOf(scene);
    for (const { named, there } of all) {
      assert.ok(there >= copies && named >= copies, `${there} copies, named on ${named}`);
    }
    return all.length > 0 && all.every(({ named, there }) => named === copies && there === copies);
  };
  await scene.cluster.world.runUntil(isTrimmed, 600_000);
}

test("surplus copies are removed from the map, then deleted by garbage collection", async () => {
  const scene = new RepairScene(31, { bricks: 4, gcEveryMs: 500 });
  const { cluster } = scene;
  await cluster.create();
  // Another volume needs three replicas of every shard, so small writes are stored on all three.
  await cluster.submit({
    type: "createVolume",
    name: "disk1",
    uuid: "fedcba9876543210".repeat(2),
    sizeBytes: cluster.options.volumeBytes,
    copies: 3,
    degradedWrites: true,
  });
  await cluster.world.runUntil(() =>
    scene.state.shards.every(({ members }) => members.length === 3),
  );
  await scene.write(1);
  assert.ok(copiesOf(scene).some(({ named, there }) => named === 3 && there === 3));
  await trimmedTo(scene, 2);
  await scene.readBack(2);
  assert.equal(cluster.copiedBytes, 0);
});

test("surplus copies on a brick that returns after it was declared lost are removed", async () => {
  const scene = new RepairScene(32, { bricks: 4, gcEveryMs: 500 });
  await scene.begin();
  const { cluster } = scene;
  const dead = scene.nonVoter();
  await scene.crashForGood(dead);
  await cluster.submit({ type: "brickFailed", number: dead });
  await cluster.world.runUntil(() => scene.isEmptied() && scene.isInOrder(), 120_000);
  cluster.start(dead);
  await cluster.world.runUntil(
    () => cluster.nodes.has(dead) && isReachable(brickOf(scene.state, dead)),
  );
  assert.ok(copiesOf(scene).some(({ there }) => there > 2));
  await trimmedTo(scene, 2);
  await scene.readBack(dead);
});
