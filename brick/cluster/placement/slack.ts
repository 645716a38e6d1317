import type { BrickNumber } from "../../sizes.ts";
import { brickOf, type ClusterState, isReachable } from "../cluster-state.ts";
import { garbageShares, unnamedShareOf } from "../space-pressure.ts";

/**
 * Background tasks need to know whether space would be short even with all garbage collected. The
 * measure is a brick's *slack*: the fraction of its capacity that is neither reserved nor used by
 * chunks that the map references.
 */

/** Below this much slack (free share), partly overwritten chunks are split to reclaim space. */
export const splitSlackMax = 1 / 5;
/** A grain's small chunks are merged only if every brick's slack (free share) exceeds this. */
export const packSlackMin = 1 / 4;
/** Work that makes data take more space, such as further copies, leaves this slack to hosts. */
export const growSlackMin = 1 / 10;

/** Whether the brick has space for copies or fragments that raise redundancy. */
export function mayGrowOn(state: ClusterState, brick: BrickNumber): boolean {
  return slackOf(state, [brick]) >= growSlackMin;
}

/** The lowest slack (free share after GC) among these bricks, by default all. 1 if none is up. */
export function slackOf(state: ClusterState, numbers?: readonly BrickNumber[]): number {
  const { released } = garbageShares(state);
  const bricks = numbers?.map((number) => brickOf(state, number)) ?? Object.values(state.bricks);
  const shares = bricks.filter(isReachable).map((brick) => unnamedShareOf(brick!, released));
  return Math.min(1, ...shares);
}
