import { GiB, KiB } from "../../../brick/sizes.ts";
import { bootstrapDefault } from "../../../control/control.ts";
import { replicasThatDiffer, shortOfCopies } from "../engine/copies.ts";
import { SimCluster } from "../sim-cluster.ts";

/** Counts the bricks that lead shards, in a cluster in which each brick serves one volume. */

export interface LeadersPlan {
  readonly seed: number;
  readonly bricks: number;
  /** The number of bricks when the volumes were made and first written. Default: all of them. */
  readonly madeOn?: number;
}

export interface LeadersResult {
  readonly shards: number;
  /** The bricks that lead a shard of a volume with data. */
  readonly leaders: number;
  /** Messages a second for each brick while no host works. Replicas may still be moving. */
  readonly idleMessagesPerBrick: number;
}

const stableAfterMs = 2_000;
const moveMsMax = 120_000;
const idleMs = 2_000;
/** Every so many bricks lose power in the end. */
const crashEvery = 10;

/** Also cuts the power of some bricks, and throws unless all data and copies survive that. */
export async function measureLeaders(plan: LeadersPlan): Promise<LeadersResult> {
  const { seed, bricks, madeOn = bricks } = plan;
  const sizes = { bricks: madeOn, volumeBytes: GiB, copies: 2, timing: { stableAfterMs } };
  const cluster = new SimCluster({ seed, ...bootstrapDefault, ...sizes });
  const { world } = cluster;
  const state = () => cluster.anyNode()!.control.state();
  await cluster.createBricks();
  await cluster.settled();
  const numbers = Array.from({ length: bricks }, (_, at) => at + 1);
  const open = async (number: number, brick: number) => {
    await world.runUntil(() => cluster.volumeAt(brick, `v${number}`) !== undefined);
    return cluster.volumeAt(brick, `v${number}`)!;
  };
  for (const number of numbers) {
    await cluster.addVolume(`v${number}`, number.toString(16).padStart(32, "f"));
    const volume = await open(number, 1 + ((number - 1) % madeOn));
    const written = await world.complete(volume.write(0, [contentOf(number)]));
    if (!written.ok) throw new Error(`write to volume ${number}: ${written.fault.code}`);
  }
  while (cluster.bricks.length < bricks) await cluster.join();
  for (const number of numbers.slice(madeOn)) {
    const moved = await world.complete((await open(number, number)).moveTo(number));
    if (!moved.ok) throw new Error(`volume ${number} does not move to its brick`);
  }
  const leaders = () => {
    const { volumes, shards } = state();
    return new Set(Object.values(volumes).map((volume) => shards[volume.shards[0]!]!.primary)).size;
  };
  for (let waitedMs = 0; waitedMs < moveMsMax; waitedMs += idleMs) {
    await world.runFor(idleMs);
    if (leaders() === bricks && cluster.isWhole()) break;
  }
  const { sent } = world.network.stats;
  await world.runFor(idleMs);
  const idleMessagesPerBrick = ((world.network.stats.sent - sent) * 1000) / idleMs / bricks;
  const result = { shards: state().shards.length, leaders: leaders(), idleMessagesPerBrick };

  const crashed = numbers.filter((number) => number % crashEvery === 1);
  for (const brick of crashed) cluster.crash(brick);
  await world.runFor(5_000);
  for (const brick of crashed) cluster.start(brick);
  await cluster.settled();
  await world.runFor(idleMs);
  for (const number of numbers) {
    const read = await world.complete((await open(number, number)).read(0, 4 * KiB));
    if (read.ok && Buffer.concat(read.buffers).equals(contentOf(number))) continue;
    throw new Error(`volume ${number} does not read as it was written`);
  }
  await world.runUntil(() => shortOfCopies(cluster) === null);
  const difference = replicasThatDiffer(cluster);
  if (difference !== null) throw new Error(difference);
  return result;
}

function contentOf(volume: number): Buffer {
  return Buffer.alloc(4 * KiB, `${volume}.`);
}
