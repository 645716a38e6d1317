import assert from "node:assert/strict";
import { test } from "node:test";
import { brickOf } from "../../../brick/cluster/cluster-state.ts";
import { isBelowShare } from "../../../brick/cluster/placement/fair-share.ts";
import { GiB, KiB, MiB } from "../../../brick/sizes.ts";
import { SimCluster } from "../sim-cluster.ts";
import { extentsOf } from "../testing/replication.ts";

test("rebalancing onto a much larger brick ends, once it has all that it can take", async () => {
  const cluster = await SimCluster.start({
    bricks: 3,
    shardCount: 2,
    segmentBytes: 512 * KiB,
    capacitiesBytes: [32 * MiB, 32 * MiB, 32 * MiB, 4 * GiB],
  });
  await cluster.submit({ type: "setRebalance", mode: "off" });
  await cluster.disk.fill(160);
  const bricks = () => Object.values(cluster.state.bricks);
  await cluster.until(() => bricks().every(({ usedBytes }) => usedBytes > 3 * MiB));
  const added = await cluster.join();
  const large = () => brickOf(cluster.state, added)!;
  const unmoved = () => extentsOf(cluster).filter(({ holders }) => !holders.includes(added));

  await cluster.takeDown(3);
  await cluster.submit({ type: "setRebalance", mode: "on" });
  await cluster.until(() => unmoved().every(({ holders }) => holders.includes(3)));
  await cluster.run(10_000);
  assert.ok(unmoved().length > 0, "the chunks of a brick that is down stay");
  assert.ok(large().rebalancing);

  await cluster.bringBack(3);
  await cluster.until(() => !large().rebalancing, 60_000);
  assert.equal(unmoved().length, 0);
  assert.ok(isBelowShare(cluster.state, large()));
});
