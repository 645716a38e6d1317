import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes, KiB } from "../../../brick/sizes.ts";
import { SimCluster } from "../sim-cluster.ts";

/** A brick closes its store while peers keep asking, and while its own work is under way. */

const grainCount = 48;

/** Reads and writes through brick 1 without a pause, whatever the answers, until told to end. */
function keepBusy(cluster: SimCluster): () => Promise<unknown> {
  const { world } = cluster;
  let isOver = false;
  const host = async (kind: number) => {
    while (!isOver) {
      const volume = cluster.volumeAt(1)!;
      const offsetBytes = world.prng.between(0, grainCount - 1) * 80 * grainBytes;
      const data = world.prng.fill(Buffer.alloc(kind === 0 ? 4 * KiB : grainBytes));
      await (kind < 2 ? volume.write(offsetBytes, [data]) : volume.read(offsetBytes, grainBytes));
      await new Promise<void>((resolve) => world.after(8, resolve));
    }
  };
  const hosts = Promise.all([0, 1, 2, 3].map(host));
  return () => {
    isOver = true;
    return world.complete(hosts, 120_000);
  };
}

for (const [how, stopped] of [
  ["two of three bricks stop together", [2, 3]],
  ["a brick stops before it could hand its work over", [2]],
] as const) {
  test(`when ${how}, nothing uses a store that is closing`, async () => {
    const memory = { chunkCacheBytes: 0 };
    const cluster = await SimCluster.start({ memory, gcEveryMs: 200 });
    await cluster.disk.scatter({ through: 1 }, grainCount);
    for (const diskMs of [0, 3, 20]) {
      const end = keepBusy(cluster);
      for (const brick of stopped) cluster.sicken(brick, diskMs, 5000);
      await cluster.run(150);
      let closedCount = 0;
      for (const node of stopped.map((brick) => cluster.node(brick))) {
        const stop = async () => {
          await node.close();
          closedCount += 1;
        };
        node.platform.clock.soon(() => void stop());
      }
      await cluster.until(() => closedCount === stopped.length);
      await cluster.run(1500);
      cluster.crash(...stopped);
      await cluster.bringBack(...stopped);
      for (const brick of stopped) assert.equal(cluster.node(brick).store.tornTail, false);
      await end();
    }
  });
}
