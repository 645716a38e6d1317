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
 * The share of the bricks that the readable data take once all jobs have ended. It is counted from
 * the map, without garbage and without copies that a job makes only on its way.
 */
export function neededShare(cluster: SimCluster): number {
  const { state } = cluster;
  const branches = new Branches();
  const needed = new Map<string, number>();
  for (const record of readExtents(cluster)) {
    const { branch, extent } = record;
    const wanted = redundancyOf(branches, state, record);
    if (wanted === null) continue;
    const { copies } = copiesFor(wanted, extent);
    const bytes = copyBytesOf(extent);
    const k = (bytes >= codedBytesMin && branches.coldFormOf(state, branch)?.dataFragments) || 1;
    needed.set(extent.key.toString("hex"), (bytes * (k + copies - 1)) / k);
  }
  return shareOf(cluster, needed);
}

/** Like `neededShare`, but with each chunk in the form that it has now. */
export function unconvertedShare(cluster: SimCluster): number {
  const branches = new Branches();
  const stored = new Map<string, number>();
  for (const record of readExtents(cluster)) {
    const { extent } = record;
    const wanted = redundancyOf(branches, cluster.state, record);
    if (wanted === null) continue;
    const bytesMax = copyBytesOf(extent) * copiesFor(wanted, extent).copies;
    stored.set(extent.key.toString("hex"), Math.min(storedBytesOf(extent), bytesMax));
  }
  return shareOf(cluster, stored);
}

function shareOf({ state }: SimCluster, bytesByChunk: ReadonlyMap<string, number>): number {
  const bricks = Object.values(state.bricks).filter(isLasting);
  const totalBytes = [...bytesByChunk.values()].reduce((sum, bytes) => sum + bytes, 0);
  return totalBytes / (bricks.length * usableBytes);
}
