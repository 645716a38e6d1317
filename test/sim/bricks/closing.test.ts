import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkGetMessage, encodeChunkGet } from "../../../brick/chunk/chunk-messages.ts";
import { chunkKeyBytes } from "../../../brick/chunk/key.ts";
import { SegmentFiles } from "../../../brick/log/segment-files.ts";
import { grainBytes, KiB } from "../../../brick/sizes.ts";
import { TracePlatform } from "../../../brick/store/testing/trace-disk.ts";
import { SimCluster } from "../sim-cluster.ts";
import { extentsOf } from "../testing/replication.ts";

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
      const keys = extentsOf(cluster).map(({ key }) => key);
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
      // A peer with an old cluster state asks for chunks all the while, also for unknown ones.
      const ask = (brick: number) => {
        const { calls } = cluster.node(1);
        const unknown = cluster.world.prng.fill(Buffer.alloc(chunkKeyBytes));
        calls.tell(
          brick,
          chunkGetMessage,
          encodeChunkGet([cluster.world.prng.pick(keys), unknown], false),
        );
      };
      for (let round = 0, roundsClosed = 0; roundsClosed < 25; round += 1) {
        assert.ok(round < 10_000, "the bricks close");
        if (closedCount === stopped.length) roundsClosed += 1;
        stopped.forEach(ask);
        await cluster.run(2);
      }
      await cluster.run(1500);
      cluster.crash(...stopped);
      await cluster.bringBack(...stopped);
      for (const brick of stopped) assert.equal(cluster.node(brick).store.tornTail, false);
      await end();
    }
  });
}

test("the log's files close after the uses in progress, and no later use begins", async () => {
  const files = new SegmentFiles(new TracePlatform().disk);
  const steps: string[] = [];
  const read = Promise.withResolvers<void>();
  const using = files.with(1, () => read.promise, { create: true }).then(() => steps.push("used"));
  const closing = files.closeAll().then(() => steps.push("closed"));
  void files.with(1, async () => steps.push("used late"));
  read.resolve();
  await Promise.all([using, closing]);
  assert.deepEqual(steps, ["used", "closed"]);
});
