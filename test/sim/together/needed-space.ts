import { codedBytesMin } from "../../../brick/chunk/fragment.ts";
import { Branches } from "../../../brick/cluster/branches.ts";
import { isLasting } from "../../../brick/cluster/placement/placement.ts";
import { copiesFor, redundancyOf } from "../../../brick/cluster/placement/redundancy.ts";
import { copyBytesOf, storedBytesOf } from "../../../brick/map/table/stored-parts.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { limitsOf } from "../../../brick/store/space/space.ts";
import { readExtents } from "../engine/code-watch.ts";
import type { SimCluster } from "../sim-cluster.ts";

/** Small bricks are quick to fill. */
export const brickSizes = { capacityBytes: 32 * MiB, segmentBytes: 512 * KiB };
/** A brick without its reserve. Status counts that as 100 %. */
export const usableBytes = limitsOf(brickSizes.capacityBytes, brickSizes.segmentBytes).newBytes;

/**
 * The share of the bricks that the readable data take: `needed` once all jobs have ended, `stored`
 * in their present form. Both leave out garbage, and copies that a job makes only on its way.
 */
export function dataShares(cluster: SimCluster): { needed: number; stored: number } {
  const { state } = cluster;
  const branches = new Branches();
  const needed = new Map<string, number>();
  const stored = new Map<string, number>();
  for (const record of readExtents(cluster)) {
    const { branch, extent } = record;
    const wanted = redundancyOf(branches, state, record);
    if (wanted === null) continue;
    const { copies } = copiesFor(wanted, extent);
    const bytes = copyBytesOf(extent);
    const k = (bytes >= codedBytesMin && branches.coldFormOf(state, branch)?.dataFragments) || 1;
    const name = extent.key.toString("hex");
    needed.set(name, (bytes * (k + copies - 1)) / k);
    stored.set(name, Math.min(storedBytesOf(extent), bytes * copies));
  }
  return { needed: shareOf(cluster, needed), stored: shareOf(cluster, stored) };
}

function shareOf({ state }: SimCluster, bytesByChunk: ReadonlyMap<string, number>): number {
  const bricks = Object.values(state.bricks).filter(isLasting);
  const totalBytes = [...bytesByChunk.values()].reduce((sum, bytes) => sum + bytes, 0);
  return totalBytes / (bricks.length * usableBytes);
}
