import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { GiB, grainBytes, MiB } from "../../../brick/sizes.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";

/** One host writes whole MiBs where disks are the limit (docs/internals/data-path.md). */

const depth = 64;
const volumeMiB = 2048;
const flash = { syncMs: [2, 2.1], bytesPerSecond: 420e6, allocates: true } as const;

/** The MiB a second once the queues have filled. `prepare` may change the disks. */
async function rateOn(bricks: number, prepare?: (cluster: SimCluster) => void): Promise<number> {
  const sizes = { volumeBytes: volumeMiB * MiB, capacityBytes: 16 * GiB, segmentBytes: 64 * MiB };
  const cluster = await SimCluster.start({ bricks, disk: flash, ...sizes });
  await cluster.disk.writeText(1, 0, "attaches the volume");
  await cluster.run(3000);
  await cluster.settled();
  prepare?.(cluster);
  const prng = new Prng(cluster.options.seed);
  const [warmUpCount, count] = [2 * depth, 50 * bricks];
  const answeredMs: number[] = [];
  const keepWriting = async () => {
    while (answeredMs.length <= warmUpCount + count) {
      const data = Buffer.alloc(MiB, 1);
      for (let at = 0; at < MiB; at += grainBytes) prng.fill(data.subarray(at, at + 16));
      const offsetBytes = prng.between(0, volumeMiB - 1) * MiB;
      assert.ok((await cluster.volumeAt(1, volumeName)!.write(offsetBytes, [data])).ok);
      answeredMs.push(cluster.world.clock.nowMs);
    }
  };
  await cluster.world.complete(Promise.all(Array.from({ length: depth }, keepWriting)));
  assert.equal(cluster.node(1).volumes.stats.writeHedges, 0);
  return (1000 * count) / (answeredMs[warmUpCount + count]! - answeredMs[warmUpCount]!);
}

test("five times the bricks take over 4.5 times the bulk writes of one volume", async (t) => {
  const [two, ten] = [await rateOn(2), await rateOn(10)];
  t.diagnostic(`${Math.round(two)} and ${Math.round(ten)} MiB/s`);
  assert.ok(ten > 4.5 * two);
});

test("a slow disk does not set the pace of the others", async (t) => {
  const slowBytesPerSecond = flash.bytesPerSecond / 6;
  const rate = await rateOn(6, (cluster) => {
    const brick = cluster.otherThan(...cluster.state.shards.flatMap(({ members }) => members));
    cluster.world.machine(brick).disk.dials.bytesPerSecond = slowBytesPerSecond;
  });
  t.diagnostic(`${Math.round(rate)} MiB/s`);
  // With its equal share, six bricks could store two copies at three times its rate.
  assert.ok(rate * MiB > 2 * 3 * slowBytesPerSecond);
});
