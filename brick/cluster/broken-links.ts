import type { BrickNumber } from "../sizes.ts";
import { brickOf, type ClusterState, isReachable } from "./cluster-state.ts";

/** A brick reports at most this many of its broken links. */
export const brokenLinksMax = 16;

/** Two bricks, the lower number first. */
export type BrickPair = readonly [BrickNumber, BrickNumber];

/** The broken links between reachable bricks, as reported by either end. Sorted and distinct. */
export function brokenLinks(state: ClusterState): BrickPair[] {
  const pairs = new Map<string, BrickPair>();
  for (const brick of Object.values(state.bricks)) {
    if (!isReachable(brick)) continue;
    for (const peer of brick.health.brokenLinks) {
      const pair = [Math.min(brick.number, peer), Math.max(brick.number, peer)] as const;
      if (isReachable(brickOf(state, peer))) pairs.set(pair.join(), pair);
    }
  }
  return [...pairs.values()].sort((a, b) => a[0] - b[0] || a[1] - b[1]);
}
