import type { BrickNumber } from "../../sizes.ts";
import { type BrickRecord, brickOf, type ClusterState, isReachable } from "../cluster-state.ts";
import { isOutOfSpace } from "../space/brick-space.ts";
import { hasTimedOut } from "./failure-domain.ts";
import { isLasting } from "./placement.ts";

/**
 * What the lack of space on some bricks means for the others (docs/internals/space.md). A brick
 * that has reached its capacity takes no new data, and otherwise works as before. A brick whose
 * file system is full cannot keep map replicas either, and is treated as if it were down.
 */

/**
 * The bricks that are out of space and are treated as down: they leave their shards' views, and
 * writes skip them. This applies only while two other bricks can write (one, in a cluster of two).
 * `alsoOut` adds bricks that the state does not yet show as out of space.
 */
export function leavingForSpace(
  state: ClusterState,
  alsoOut: readonly BrickNumber[] = [],
  isUp: (brick: BrickRecord) => boolean = isReachable,
): ReadonlySet<BrickNumber> {
  const bricks = Object.values(state.bricks);
  const isOut = (brick: BrickRecord) => isOutOfSpace(brick) || alsoOut.includes(brick.number);
  const lasting = bricks.filter((it) => isLasting(it) || (hasTimedOut(it) && !it.spare));
  const writing = lasting.filter((brick) => isLasting(brick) && isUp(brick) && !isOut(brick));
  if (writing.length < (lasting.length > 2 ? 2 : 1)) return new Set();
  return new Set(bricks.filter(isOut).map(({ number }) => number));
}

/** Whether the bricks of a view can log further writes. */
export type SpaceInView =
  | "space"
  /** A replica's file system is full, and it is about to be removed from the view. Retry later. */
  | "soon"
  /** A replica's file system is full, and no other brick can replace it. */
  | "none";

export function spaceInView(
  state: ClusterState,
  replicas: readonly BrickNumber[],
  alsoOut: readonly BrickNumber[] = [],
): SpaceInView {
  const out = replicas.filter((brick) => {
    return alsoOut.includes(brick) || isOutOfSpace(brickOf(state, brick));
  });
  if (out.length === 0) return "space";
  const leaving = leavingForSpace(state, alsoOut);
  return out.every((brick) => leaving.has(brick)) ? "soon" : "none";
}
