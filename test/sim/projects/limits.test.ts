import assert from "node:assert/strict";
import { test } from "node:test";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { decodeForward } from "../../../brick/volume/forward/forward-messages.ts";
import { messageType } from "../../formats/message-table.ts";
import { sized } from "../../tiers/run-size.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { greedyHost, serveAt } from "../testing/greedy-host.ts";

/** Limits on IOPS and bandwidth in a whole cluster (brick/volume/limits/throttle.ts). */

function assertWithin5Percent(got: number, limit: number): void {
  assert.ok(Math.abs(got / limit - 1) <= 0.05, `got ${got} at a limit of ${limit}`);
}

test("two portals together get the volume's IOPS, also while the wall clock jumps", async () => {
  const cluster = await SimCluster.start();
  await serveAt(cluster, cluster.disk, 1);
  await cluster.submit({ type: "limitVolume", name: volumeName, iops: 200 });
  const loads = [1, 2].map((portal) => greedyHost(cluster, { portal, depth: 32 }));
  await cluster.run(500);
  assert.ok(loads[0]!.done + loads[1]!.done <= 301, "more than the burst and half a second");
  await cluster.run(19_500);
  cluster.stepWallClocks(3_600_000);
  await cluster.run(20_000);
  cluster.stepWallClocks(-7_200_000);
  await cluster.run(20_000);
  for (const { done, faults } of loads) {
    assertWithin5Percent(done / 60, 100);
    assert.deepEqual(faults, []);
  }
});

test("two portals together get the volume's bandwidth", async () => {
  const cluster = await SimCluster.start();
  await serveAt(cluster, cluster.disk, 1);
  await cluster.submit({ type: "limitVolume", name: volumeName, bytesPerSecond: 8 * MiB });
  const loads = [1, 2].map((portal) => greedyHost(cluster, { portal, depth: 8, bytes: 512 * KiB }));
  const seconds = sized({ gate: 30, release: 60 });
  await cluster.run(1000 * seconds);
  assertWithin5Percent(((loads[0]!.done + loads[1]!.done) * 512 * KiB) / seconds, 8 * MiB);
  assert.deepEqual([...loads[0]!.faults, ...loads[1]!.faults], []);
});

test("commands that wait for a limit delay neither a snapshot nor another volume", async () => {
  const cluster = await SimCluster.start();
  await serveAt(cluster, cluster.disk, 1);
  await serveAt(cluster, await cluster.volume("beside"), 1);
  await cluster.submit({ type: "limitVolume", name: volumeName, bytesPerSecond: 8 * MiB });
  // These reads would fill the gateway's buffer for long reads, and the writes wait behind them.
  greedyHost(cluster, { portal: 2, depth: 2, bytes: 32 * MiB, only: "read" });
  await cluster.run(100);
  greedyHost(cluster, { portal: 2, depth: 8, only: "write" });
  await cluster.run(1000);
  const beside = greedyHost(cluster, { portal: 2, depth: 1, bytes: 512 * KiB, name: "beside" });
  const startMs = cluster.world.clock.nowMs;
  await cluster.snapshot("noon", volumeName);
  assert.ok(cluster.world.clock.nowMs - startMs < 500);
  await cluster.until(() => beside.done > 10, 1000);
  await cluster.run(sized({ gate: 0, release: 1000 }));
  assert.ok(beside.done > 10 && beside.slowestMs < 500, JSON.stringify(beside));
});

test("a write that waits does not hold back another volume's low-water mark", async () => {
  const cluster = await SimCluster.start();
  await serveAt(cluster, cluster.disk, 1);
  await serveAt(cluster, await cluster.volume("beside"), 1);
  await cluster.submit({ type: "limitVolume", name: volumeName, iops: 100 });
  greedyHost(cluster, { portal: 2, depth: 300, only: "write" });
  const { uuid } = cluster.volumeAt(2, "beside")!.info;
  // The gateway remembers every write above the mark, and drops writes while it has too many.
  const remembered: number[] = [];
  cluster.world.network.filter = (_from, _to, { type, body }) => {
    const isWrite = type === messageType.volumeWrite;
    const request = isWrite ? decodeForward(Buffer.concat(body as Buffer[]))?.request : undefined;
    if (request?.uuid === uuid) remembered.push(request.sequence - request.lowWater);
    return true;
  };
  greedyHost(cluster, { portal: 2, depth: 1, only: "write", name: "beside" });
  await cluster.run(500);
  assert.ok(remembered.length > 10);
  assert.equal(Math.max(...remembered), 0);
});
