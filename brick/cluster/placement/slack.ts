import type { BrickNumber } from "../../sizes.ts";
import { brickOf, type ClusterState, isReachable } from "../cluster-state.ts";
import { slackBytesOf } from "../space-pressure.ts";

/**
 * Background tasks need to know whether space would be short even with all garbage collected. The
 * measure is a brick's *slack*: the fraction of its capacity that is neither reserved nor used by
 * chunks that the map references.
 */

/** Work that makes data take more space, such as further copies, leaves this slack to hosts. */
export const growSlackMin = 1 / 10;

/** Whether the brick has space for copies or fragments that raise redundancy. */
export function mayGrowOn(state: ClusterState, brick: BrickNumber): boolean {
  return slackOf(state, [brick]) >= growSlackMin;
}

/** The lowest slack (free share after GC) among these bricks, by default all. 1 if none is up. */
export function slackOf(state: ClusterState, numbers?: readonly BrickNumber[]): number {
  const bricks = numbers?.map((number) => brickOf(state, number)) ?? Object.values(state.bricks);
  const shares = bricks
    .filter((it) => isReachable(it) && it!.capacityBytes > 0)
    .map((brick) => slackBytesOf(brick!) / Math.max(1, brick!.capacityBytes));
  return Math.min(1, ...shares);
}
