import assert from "node:assert/strict";
import { test } from "node:test";
import { brickOf, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { SimCluster } from "../sim-cluster.ts";
import { extentsOf, hasTwoCopies, isRepairIdle, startWithData } from "../testing/replication.ts";

/** For each mapped chunk: how many copies the map lists, and how many really exist. */
function copiesOf(cluster: SimCluster): { named: number; there: number }[] {
  const nodes = [...cluster.nodes.values()];
  return extentsOf(cluster).map(({ key, holders }) => {
    const there = nodes.filter(({ store }) => store.chunks.has(key)).length;
    return { named: holders.length, there };
  });
}

/** Runs until every chunk has exactly `copies` copies, and checks that none ever has fewer. */
async function trimmedTo(cluster: SimCluster, copies: number): Promise<void> {
  const isTrimmed = () => {
    const all = copiesOf(cluster);
    for (const { named, there } of all) {
      assert.ok(there >= copies && named >= copies, `${there} copies, named on ${named}`);
    }
    return all.length > 0 && all.every(({ named, there }) => named === copies && there === copies);
  };
  await cluster.until(isTrimmed, 600_000);
}

test("surplus copies are removed from the map, then deleted by garbage collection", async () => {
  const cluster = await SimCluster.start({ shardCount: 4, bricks: 4, gcEveryMs: 500 });
  // Another volume needs three replicas of every shard, so small writes are stored on all three.
  await cluster.volume("disk1", { copies: 3 });
  await cluster.until(() => cluster.state.shards.every(({ members }) => members.length === 3));
  await cluster.disk.scatter();
  assert.ok(copiesOf(cluster).some(({ named, there }) => named === 3 && there === 3));
  await trimmedTo(cluster, 2);
  await cluster.disk.verify({ through: 2 });
  assert.equal(cluster.copiedBytes, 0);
});

test("surplus copies on a brick that returns after it was declared lost are removed", async () => {
  const cluster = await startWithData({ gcEveryMs: 500 });
  const dead = cluster.nonVoter;
  await cluster.takeDown(dead);
  await cluster.submit({ type: "brickFailed", number: dead });
  await cluster.poll(() => isRepairIdle(cluster) && hasTwoCopies(cluster), 120_000);
  cluster.start(dead);
  await cluster.until(() => cluster.nodes.has(dead) && isReachable(brickOf(cluster.state, dead)));
  assert.ok(copiesOf(cluster).some(({ there }) => there > 2));
  await trimmedTo(cluster, 2);
  await cluster.disk.verify({ through: dead });
});
