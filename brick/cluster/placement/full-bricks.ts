import type { BrickNumber } from "../../sizes.ts";
import { type BrickRecord, brickOf, type ClusterState, isReachable } from "../cluster-state.ts";
import { isSpaceComing } from "../space-freed.ts";
import { areTooFew } from "./failure-domain.ts";
import { isAllMoved, strandedBricks } from "./fair-share.ts";
import { isLasting } from "./placement.ts";

/**
 * What the lack of space on some bricks means for the others (docs/internals/space.md). A brick
 * that has reached its capacity takes no new data, and otherwise works as before. A brick whose
 * file system is full cannot keep map replicas either, and is treated as if it were down.
 */

/** Whether the brick is full, and its file system has no space for map entries either. */
export function isOutOfSpace(brick: BrickRecord | undefined): boolean {
  return brick?.pressure?.outOfSpace === true;
}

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
  const lasting = bricks.filter(isLasting);
  const writing = lasting.filter((brick) => isUp(brick) && !isOut(brick));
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

/** Whether new data with this many copies does not fit, and waiting would not help. */
export function isSpaceExhausted(state: ClusterState, copies: number): boolean {
  // Space may still come: the leader destroys deleted volumes to free it.
  const isDestroying =
    Object.keys(state.deleted).length > 0 ||
    isSpaceComing(state.spaceFreed, state.clusterTimeMs, true);
  return !isDestroying && areBricksFull(state, copies) && !mayRebalanceFreeSpace(state);
}

/** Pins and failure domains can keep a stranded brick below its share. Hosts do not wait then. */
function mayRebalanceFreeSpace(state: ClusterState): boolean {
  const stranded = strandedBricks(state);
  if (isAllMoved(state)) return stranded.some(({ rebalancing }) => !rebalancing);
  const isRunning = (brick: BrickRecord) => brick.rebalancing && isReachable(brick);
  const isBalancing = state.rebalance !== "off" && Object.values(state.bricks).some(isRunning);
  return isBalancing || stranded.length > 0;
}

/**
 * Whether too few bricks or failure domains have space for this many copies. A brick that is down
 * counts with its free space, and so does a full brick that is still reclaiming garbage.
 */
export function areBricksFull(state: ClusterState, copies: number): boolean {
  const lasting = Object.values(state.bricks).filter(isLasting);
  // Count down bricks as able to replace those with a full file system, since they will return.
  const leaving = leavingForSpace(state, [], () => true);
  const counted = lasting.filter(({ number }) => !leaving.has(number));
  const hopeful = counted.filter((brick) => {
    return !brick.full || (isReachable(brick) && brick.pressure?.reclaiming === true);
  });
  return areTooFew(state, hopeful, copies, counted);
}

/**
 * Whether small chunks may be embedded in the map log entries sent to these replicas. If not, they
 * are stored like large chunks, which can be throttled and placed on emptier bricks.
 */
export function takeInlineChunks(state: ClusterState, replicas: readonly BrickNumber[]): boolean {
  return replicas.every((number) => {
    const brick = brickOf(state, number);
    return brick?.pressure?.short !== true && !isOutOfSpace(brick);
  });
}
