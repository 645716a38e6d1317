import assert from "node:assert/strict";
import { test } from "node:test";
import { writableBytes } from "../../../brick/cluster/placement/fill-weights.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { SimCluster } from "../sim-cluster.ts";

const copies = 2;
const writersMax = 8;

/** Writes new data, grain after grain, until a write is refused. */
async function fill(cluster: SimCluster, prng: Prng): Promise<void> {
  const volume = cluster.volumeAt(1)!;
  let next = 0;
  let isFull = false;
  const writer = async () => {
    while (!isFull) {
      const offsetBytes = next++ * grainBytes;
      const data = prng.fill(Buffer.alloc(grainBytes));
      isFull ||= !(await volume.write(offsetBytes, [data])).ok;
    }
  };
  const writers = Array.from({ length: writersMax }, writer);
  await cluster.world.complete(Promise.all(writers), 3_600_000);
}

test("bricks sized 1:2:4:8 fill to 95 % of usable capacity without moving chunks", async () => {
  const cluster = await SimCluster.start({
    bricks: 4,
    capacitiesBytes: [1, 2, 4, 8].map((size) => size * 16 * MiB),
    copies,
    gcEveryMs: 500,
  });
  const spaces = () => [...cluster.nodes.values()].map(({ store }) => store.space());
  const usedBytes = () => spaces().reduce((sum, space) => sum + space.usedBytes, 0);
  const usedBefore = usedBytes();
  const possibleBytes = writableBytes(
    spaces().map(({ freeBytes }) => freeBytes),
    copies,
  );
  await fill(cluster, new Prng(1));
  // The used bytes include the chunks' headers.
  const filled = (usedBytes() - usedBefore) / copies / possibleBytes;
  assert.ok(filled >= 0.95, `${filled} of what is possible`);
  const corrections = () => [...cluster.nodes.values()].map(({ gc }) => gc.counters.corrections);
  assert.deepEqual(corrections(), [0, 0, 0, 0]);
  for (const brick of cluster.bricks) {
    cluster.crash(brick);
    await cluster.run(10_000);
    await cluster.bringBack(brick);
  }
  await cluster.run(60_000);
  assert.deepEqual(corrections(), [0, 0, 0, 0]);
  assert.equal(cluster.copiedBytes, 0);
});
