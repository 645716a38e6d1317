import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { SimCluster, type SimClusterOptions } from "../sim-cluster.ts";

/** Where flushes are slow, a lone write of up to 64 KiB travels inside its map entry. */

const flushMs = 4;

/** The gateway is brick 1, and its log has timed enough flushes. */
async function start(options: SimClusterOptions = {}) {
  const disk = { syncMs: [flushMs, flushMs] } as const;
  const cluster = await SimCluster.start({ capacityBytes: 256 * MiB, disk, ...options });
  for (let grain = 0; grain < 60; grain += 1) await cluster.disk.writeText(1, grain, `${grain}`);
  await cluster.run(2000);
  await cluster.settled();
  return { cluster, disk: cluster.disk, stats: cluster.node(1).volumes.stats };
}

test("a lone write of up to 64 KiB waits for one flush, however it is aligned", async () => {
  for (const encrypt of [false, true]) {
    const { cluster, disk, stats } = await start({ encrypt });
    const writes = [
      [0, 64],
      [0, 32],
      [4, 64],
      [32, 64],
    ] as const;
    for (const [at, [offsetKiB, lengthKiB]] of writes.entries()) {
      const startMs = cluster.world.clock.nowMs;
      await disk.write(2 * at * grainBytes + offsetKiB * KiB, lengthKiB * KiB, { through: 1 });
      assert.ok(cluster.world.clock.nowMs - startMs < 2 * flushMs);
    }
    assert.equal(stats.piecesStored, 0);
    cluster.crash(...cluster.bricks);
    await cluster.bringBack(...cluster.bricks);
    await disk.verify({ retry: true });
  }
});

test("both replicas move the chunk to a slot, where it survives a power cut", async () => {
  const { cluster, disk } = await start();
  const key = chunkKey(await disk.write(0, grainBytes, { through: 1 }));
  await cluster.run(2000);
  for (const brick of cluster.shard(disk.record.shards[0]).members)
    assert.equal(cluster.node(brick).store.chunks.locate(key)!.offsetBytes % grainBytes, 0);
  cluster.crash(...cluster.bricks);
  await cluster.bringBack(...cluster.bricks);
  await disk.verify({ retry: true });
});

test("chunks are stored first if writes are many or long, or if flushes are fast", async () => {
  const { disk, stats } = await start();
  await disk.write(0, 2 * grainBytes, { through: 1 });
  assert.equal(stats.piecesInlineLarge, 0);
  await disk.fill(200, { through: 1 });
  assert.ok(stats.piecesInlineLarge <= 4, `${stats.piecesInlineLarge}`);
  const fast = await start({ disk: { syncMs: [0.5, 0.5] } });
  await fast.disk.write(0, grainBytes, { through: 1 });
  assert.equal(fast.stats.piecesInlineLarge, 0);
});

test("a lone write makes no more copies than its volume wants", async () => {
  const { cluster } = await start();
  const single = await cluster.volume("single", { copies: 1 });
  const key = chunkKey(await single.write(0, grainBytes, { through: 1 }));
  const holders = cluster.bricks.filter((brick) => cluster.node(brick).store.chunks.has(key));
  assert.equal(holders.length, 1);
});
