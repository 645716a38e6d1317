import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { brickOf } from "../../../brick/cluster/cluster-state.ts";
import { isBelowShare } from "../../../brick/cluster/placement/fair-share.ts";
import { verdict } from "../../../brick/cluster/space/verdict.ts";
import { GiB, KiB, MiB } from "../../../brick/sizes.ts";
import { blockBytes } from "../engine/ballast.ts";
import { SimCluster } from "../sim-cluster.ts";
import { startSmall } from "../testing/filling-host.ts";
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

test("no write is refused before the space that rebalancing has freed is reported", async () => {
  const { cluster, host } = await startSmall({ capacityBytes: 32 * MiB, segmentBytes: 512 * KiB });
  const verdictNow = () => verdict(cluster.state, cluster.state.volumes[host.name]!);
  const untilWaitsFor = (reason: string) =>
    cluster.until(() => isDeepStrictEqual(verdictNow(), { is: "wait", reason }));
  await host.append((22 * MiB) / blockBytes);
  await cluster.takeDown(3);
  const count = (14 * MiB) / blockBytes;
  const filled = host.fill({ first: host.filledCount, count });
  await untilWaitsFor("absent brick");
  await cluster.boot(3);
  await untilWaitsFor("rebalancing");
  await cluster.until(() => verdictNow().is !== "wait");
  assert.equal(verdictNow().is, "write");
  assert.equal(await host.complete(filled), count);
});
