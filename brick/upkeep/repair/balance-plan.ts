import {
  brickOf,
  type ClusterState,
  isReachable,
  usedShareOf,
} from "../../cluster/cluster-state.ts";
import { classRankOf } from "../../cluster/placement/device-classes.ts";
import { isCloser } from "../../cluster/placement/failure-domain.ts";
import { isRebalancing } from "../../cluster/placement/fair-share.ts";
import { lastingPlacement } from "../../cluster/placement/placement.ts";
import { compare, type Redundancy } from "../../cluster/placement/redundancy.ts";
import type { Extent } from "../../map/table/grain.ts";
import { copyBytesOf } from "../../map/table/stored-parts.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Relocation } from "./chunk-mover.ts";
import { planFragmentMoves } from "./fragment-plan.ts";

/** Plans the moves of a chunk's copies or fragments. They wait while any of its holders is away. */
export function planMoves(state: ClusterState, wanted: Redundancy, extent: Extent): Relocation[] {
  if (extent.dataFragments === undefined) return [planMove(state, wanted, extent) ?? []].flat();
  if (!areAllUp(state, extent)) return [];
  return planFragmentMoves(state, wanted, extent, (brick) => isRebalancing(state, brick));
}

export function areAllUp(state: ClusterState, { holders }: Extent): boolean {
  const bricks = holders.map((holder) => brickOf(state, holder));
  return bricks.every((brick) => brick?.status === "up" && isReachable(brick));
}

/**
 * Plans to move one copy of a chunk to a brick that rebalancing is filling, if the chunk's key
 * places it there. Returns null if the chunk stays. A move never reduces the number of failure
 * domains, worsens the class rank, or takes a copy from a pinned brick. Repair sees to
 * under-replicated chunks.
 */
export function planMove(
  state: ClusterState,
  wanted: Redundancy,
  extent: Extent,
): Relocation | null {
  const { key, owner, holders } = extent;
  const { copies, pins } = wanted;
  if (holders.length < copies || !areAllUp(state, extent)) return null;
  const order = lastingPlacement(state, copies).orderNear(key, holders);
  const ideal = compare(state, wanted, [], order).missing;
  const misplaced = holders.filter((holder) => !ideal.includes(holder) && !pins.includes(holder));
  // The fullest brick gives its copy away first.
  const usedShare = (number: BrickNumber) => usedShareOf([brickOf(state, number)!]);
  misplaced.sort((a, b) => usedShare(b) - usedShare(a) || a - b);
  const rankOf = (brick: BrickNumber) => classRankOf(state, wanted.deviceClass, brick);
  for (const target of ideal) {
    if (holders.includes(target) || !isRebalancing(state, target)) continue;
    for (const from of misplaced) {
      const kept = holders.filter((holder) => holder !== from);
      if (isCloser(state, holders, [...kept, target]) || rankOf(target) > rankOf(from)) continue;
      const chunkBytes = copyBytesOf(extent);
      return { key, owner, chunkBytes, targets: [target], sources: holders, kept, full: true };
    }
  }
  return null;
}
