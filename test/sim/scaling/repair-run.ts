import { Prng } from "../../../brick/platform/prng.ts";
import { GiB, KiB } from "../../../brick/sizes.ts";
import { SimCluster } from "../sim-cluster.ts";
import { brickModel } from "./scaling-run.ts";

export interface RepairResult {
  readonly bytesPerSecond: number;
  /** All messages between bricks, for each chunk that was copied. */
  readonly messagesPerChunk: number;
}

/**
 * Drains one of four idle, modelled bricks that hold `count` chunks of this size, in two copies.
 * It measures the middle four fifths of the drain, in simulated time.
 */
export async function measureRepair(
  seed: number,
  chunkBytes: number,
  count: number,
): Promise<RepairResult> {
  const sizes = { bricks: 4, shardCount: 4, shardSpan: 4, volumeBytes: GiB, copies: 2 };
  const cluster = new SimCluster({ seed, ...sizes, disk: brickModel.disk });
  const { world } = cluster;
  Object.assign(world.network.defaults, brickModel.link);
  await cluster.create();
  await world.runUntil(() => cluster.volumeAt(1) !== undefined);
  const prng = new Prng(seed);
  const write = (offsetBytes: number) =>
    cluster.volumeAt(1)!.write(offsetBytes, [prng.fill(Buffer.alloc(chunkBytes))]);
  // The first write makes the volume's shards move to its gateway.
  await world.complete(write(GiB - 64 * KiB));
  await world.runFor(5000);
  const depth = 32;
  for (let at = 0; at < count; at += depth) {
    await world.complete(
      Promise.all(Array.from({ length: depth }, (_, nth) => write((at + nth) * chunkBytes))),
    );
  }
  await world.runFor(2000);
  world.network.handlingMs = brickModel.handlingMs;
  const chunksOf = (brick: number) => cluster.nodes.get(brick)!.store.space().chunkCount;
  const [number] = [2, 3, 4].sort((a, b) => chunksOf(b) - chunksOf(a)) as [number];
  const bytes = chunksOf(number) * chunkBytes;
  await cluster.submit({ type: "drainBrick", number, drain: true });
  await world.runUntil(() => cluster.copiedBytes > 0.1 * bytes, 60_000);
  const [fromMs, fromBytes, sent] = [
    world.clock.nowMs,
    cluster.copiedBytes,
    world.network.stats.sent,
  ];
  await world.runUntil(() => cluster.copiedBytes > 0.9 * bytes, 60_000);
  const copiedBytes = cluster.copiedBytes - fromBytes;
  return {
    bytesPerSecond: (1000 * copiedBytes) / (world.clock.nowMs - fromMs),
    messagesPerChunk: (world.network.stats.sent - sent) / (copiedBytes / chunkBytes),
  };
}
