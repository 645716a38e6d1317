import type { BrickNumber } from "../sizes.ts";
import { brickOf, type ClusterState, isReachable } from "./cluster-state.ts";
import { garbageShares, unnamedShareOf } from "./space-pressure.ts";

/**
 * Background work must know whether space is short even once all garbage is collected. The measure
 * is a brick's *slack*: the share of its capacity that is neither reserved nor held by chunks that
 * the map names.
 */

/** Chunks are split on bricks with less slack than this. */
export const splitSlackMax = 1 / 5;
/** Grains are packed only if all bricks have more. */
export const packSlackMin = 1 / 4;

/** The least slack among these bricks, or all bricks, that are up; 1 if there are none. */
export function slackOf(state: ClusterState, numbers?: readonly BrickNumber[]): number {
  const { released } = garbageShares(state);
  const bricks = numbers?.map((number) => brickOf(state, number)) ?? Object.values(state.bricks);
  const shares = bricks.filter(isReachable).map((brick) => unnamedShareOf(brick!, released));
  return Math.min(1, ...shares);
}
