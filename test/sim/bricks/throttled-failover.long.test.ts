import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { MiB } from "../../../brick/sizes.ts";
import { Ballast, type BlockRun, blockBytes } from "../engine/ballast.ts";
import { pause } from "../engine/scene.ts";
import { SimCluster, someSeeds, volumeName } from "../sim-cluster.ts";

/** A write may wait for a failover, and then for space on the bricks that are left. */

const pauseMsMax = 15_000;
const largeCount = MiB / blockBytes;

/** Fills three bricks with slow flushes, overwrites the data, and kills the gateway's brick. */
async function killGateway(seed: number, largeMiB: number) {
  const disk = { syncMs: [12, 24] } as const;
  const cluster = await SimCluster.start({ seed, capacityBytes: 64 * MiB, disk });
  const { world } = cluster;
  await cluster.volume("small");
  const large = new Ballast(cluster, volumeName, largeMiB * MiB);
  const small = new Ballast(cluster, "small", 11 * MiB, 1);
  const fill = (volume: Ballast) =>
    world.complete(volume.fill({ first: 0, count: volume.blockCount }));
  await fill(large);
  await fill(small);
  await cluster.snapshot("kept", "small");
  await fill(small);

  const prng = new Prng(seed);
  let [isOver, longestMs] = [false, 0];
  const keepWriting = async (volume: Ballast, choose: () => BlockRun, restMs: number) => {
    for (; !isOver; await pause({ cluster }, restMs)) {
      const run = choose();
      const sinceMs = world.clock.nowMs;
      assert.equal(await volume.insist(() => volume.write(run)), "good");
      longestMs = Math.max(longestMs, world.clock.nowMs - sinceMs);
    }
  };
  const largeRun = (half: number) => () => ({
    first: largeCount * (2 * prng.between(0, Math.floor(largeMiB / 2) - 1) + half),
    count: largeCount,
  });
  const smallRun = () => small.chooseRun(prng, small.blockCount, 4);
  const hosts = Promise.all([
    ...[0, 1].map((half) => keepWriting(large, largeRun(half), 200)),
    ...Array.from({ length: 16 }, () => keepWriting(small, smallRun, 10)),
  ]);

  await cluster.run(prng.between(2000, 5000));
  const isWarned = JSON.stringify(await cluster.api("GET /v1/status")).includes('"space_low"');
  assert.equal(cluster.state.attachments[cluster.disk.record.uuid]!.brick, 1);
  cluster.kill(1);
  await cluster.run(pauseMsMax);
  const wasThrottled = [2, 3].some((it) => cluster.node(it).store.throttle.waitedMs > 0);
  const stopHosts = async () => {
    isOver = true;
    await world.complete(hosts);
    for (const volume of [large, small]) assert.equal(await world.complete(volume.check()), null);
    return longestMs;
  };
  return { cluster, isWarned, wasThrottled, stopHosts };
}

for (const seed of someSeeds(4)) {
  // Status warns early, because a rebuild must leave a tenth of each brick to hosts.
  for (const [largeMiB, isWarned] of [
    [20, false],
    [33, true],
  ] as const) {
    test(`no write waits 15 s while the other bricks have space, ${largeMiB} MiB, seed ${seed}`, async (t) => {
      const killed = await killGateway(seed, largeMiB);
      const longestMs = await killed.stopHosts();
      t.diagnostic(`the longest write took ${Math.round(longestMs)} ms`);
      assert.equal(killed.isWarned, isWarned);
      assert.ok(killed.wasThrottled);
      assert.ok(longestMs < pauseMsMax, `${longestMs} ms`);
    });
  }

  test(`if they have not, status has warned, and writes end when the brick returns, seed ${seed}`, async () => {
    const { cluster, isWarned, stopHosts } = await killGateway(seed, 45);
    assert.ok(isWarned);
    cluster.start(1);
    await stopHosts();
  });
}
