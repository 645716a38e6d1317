import assert from "node:assert/strict";
import type { Extent } from "../../../brick/map/table/grain.ts";
import { partsOf, storedBytesOf } from "../../../brick/map/table/stored-parts.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import type { CommandOf } from "../../../control/state/commands.ts";
import { isCodingDone, misplacedFragment, readExtents } from "../engine/code-watch.ts";
import { shortOfCopies } from "../engine/copies.ts";
import { SimCluster, type SimClusterOptions } from "../sim-cluster.ts";
import { collectUntil } from "./replication.ts";

export const grainCount = 12;
export const dataBytes = grainCount * grainBytes;

type Protection = Omit<CommandOf<"protectVolume">, "type" | "name">;

/** Starts five bricks with a few whole grains of data. One shard keeps their records together. */
export async function startForCodes(options: SimClusterOptions = {}): Promise<SimCluster> {
  // With `timing`, epochs of garbage collection begin only on demand, as in the product.
  const gc = options.timing === undefined && { gcEveryMs: 200 };
  const usual = { bricks: 5, shardCount: 1, memory: { chunkCacheBytes: 0 }, ...gc };
  const cluster = await SimCluster.start({ ...usual, ...options });
  await cluster.disk.write(0, dataBytes);
  return cluster;
}

/** Checks that the volume and all its clones read right. */
export async function verifyAll({ disks }: SimCluster): Promise<void> {
  for (const disk of disks.values()) await disk.verifyRange(0, dataBytes);
}

/** Lets this many epochs of garbage collection end. */
export function passEpochs(cluster: SimCluster, count: number): Promise<void> {
  const last = cluster.state.gcEpoch + count;
  return collectUntil(cluster, () => cluster.state.gc.marked >= last);
}

export function liveExtents(cluster: SimCluster): Extent[] {
  return [...readExtents(cluster)].map(({ extent }) => extent);
}

/** The forms that the chunks have, such as "2 of 3" for 2+1, or "1 of 2" for two copies. */
export function formsOf(cluster: SimCluster): string[] {
  const formOf = ({ dataFragments = 1, holders }: Extent) =>
    `${dataFragments} of ${holders.length}`;
  return [...new Set(liveExtents(cluster).map(formOf))].sort();
}

/** What the copies and fragments take that the map names. */
export function namedBytes(cluster: SimCluster): number {
  const byName = new Map(
    liveExtents(cluster).map((extent) => [partsOf(extent)[0]!.key.join(), extent]),
  );
  return [...byName.values()].reduce((sum, extent) => sum + storedBytesOf(extent), 0);
}

/** Changes the protection of the volume and its clones, and lets all their data count as cold. */
export async function askToProtect(cluster: SimCluster, protection: Protection): Promise<void> {
  for (const name of cluster.disks.keys()) {
    await cluster.submit({ type: "protectVolume", name, now: true, ...protection });
  }
}

/** Like `askToProtect`, and waits until the bricks report that they are done. */
export async function protect(cluster: SimCluster, protection: Protection): Promise<void> {
  await askToProtect(cluster, protection);
  await cluster.poll(() => isCodingDone(cluster) && liveExtents(cluster).length > 0);
}

/** Waits until every chunk has all its copies or fragments, on running bricks. */
export async function untilWhole(cluster: SimCluster): Promise<void> {
  await cluster.poll(() => cluster.isWhole() && shortOfCopies(cluster) === null);
  assert.equal(misplacedFragment(cluster), null);
}

/** Waits until the bricks store exactly what the map names. */
export function untilSwept(cluster: SimCluster): Promise<void> {
  return cluster.poll(() => cluster.storedBytes === namedBytes(cluster));
}
