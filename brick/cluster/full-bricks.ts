import type { BrickNumber } from "../sizes.ts";
import { type BrickRecord, brickOf, type ClusterState, isReachable } from "./cluster-state.ts";
import { type Crowd, clusterUsedShare, isCrowded, isLasting } from "./placement.ts";
import { isSpaceComing } from "./space-freed.ts";

/**
 * What the lack of space on some bricks means for the others (docs/space.md). A brick that has
 * reached its capacity takes no new data, and otherwise works as before. A brick whose file system
 * is full cannot keep map replicas either, and is treated as if it were down.
 */

/** Whether the brick is full, and its file system has no space for map entries either. */
export function isOutOfSpace(brick: BrickRecord | undefined): boolean {
  return brick?.pressure?.outOfSpace === true;
}

/**
 * Bricks that are out of space and count as down: they leave the views of their shards, and writes
 * make their copies without them. They do so only while two other bricks can write, or the only
 * other one. `alsoOut` names bricks that the state does not know to be out of space yet. `isUp`
 * says which bricks to count on.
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
  /** A brick that is out of space is about to leave the view: try again. */
  | "soon"
  /** No other brick can take its place. */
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

/** Whether new data in so many copies do not fit, and waiting would not change that. */
export function isSpaceExhausted(state: ClusterState, copies: number): boolean {
  const isBalancing =
    state.rebalance !== "off" &&
    Object.values(state.bricks).some((brick) => brick.growing && isReachable(brick));
  // The leader destroys deleted volumes for space.
  const isDestroying =
    Object.keys(state.deleted).length > 0 ||
    isSpaceComing(state.spaceFreed, state.clusterTimeMs, true);
  return !isBalancing && !isDestroying && areBricksFull(state, copies);
}

/**
 * Whether too few bricks have space for so many copies. A brick that is down may return with its
 * free space, and one that is reclaiming may find some.
 */
export function areBricksFull(state: ClusterState, copies: number): boolean {
  const lasting = Object.values(state.bricks).filter(isLasting);
  // A brick that is out of space may be left out only once those that are down have returned.
  const leaving = leavingForSpace(state, [], () => true);
  const counted = lasting.filter(({ number }) => !leaving.has(number));
  const hopeful = counted.filter((brick) => {
    return !brick.full || (isReachable(brick) && brick.pressure?.reclaiming === true);
  });
  return hopeful.length < Math.min(copies, counted.length);
}

/** When the replica of a shard should no longer get all its small chunks. */
const crowdedReplica: Crowd = { least: 5 / 8, above: 1 / 8, aboveFree: 1 / 8 };

/** Cached by the immutable `bricks` of a state, because every small write asks. */
const avoided = new WeakMap<ClusterState["bricks"], ReadonlySet<BrickNumber>>();

/**
 * Whether small chunks may travel inside the map entries of a shard with these replicas. If not,
 * they are stored like large ones: a brick can hold those back, and emptier bricks get more.
 */
export function takeInlineChunks(state: ClusterState, replicas: readonly BrickNumber[]): boolean {
  let bricks = avoided.get(state.bricks);
  if (bricks === undefined) {
    const usedShare = clusterUsedShare(state);
    const isAvoided = (brick: BrickRecord) =>
      brick.pressure?.short === true || isCrowded(brick, usedShare, crowdedReplica);
    const all = Object.values(state.bricks);
    bricks = new Set(all.filter(isAvoided).map(({ number }) => number));
    avoided.set(state.bricks, bricks);
  }
  return !replicas.some((brick) => bricks.has(brick));
}
