import type { BrickNumber } from "../sizes.ts";
import { brickOf, type ClusterState, isReachable } from "./cluster-state.ts";

/** The rules of garbage-collection epochs. docs/internals/garbage.md explains why they are safe. */

/**
 * Whether the brick has been up without a break, so that it may sweep by the marks of the present
 * epoch. Any other brick keeps all its chunks, and needs no marks.
 */
export function isSteady(state: ClusterState, number: BrickNumber): boolean {
  const steady = state.gc.steady[number];
  const brick = brickOf(state, number);
  if (steady === undefined || brick === undefined || !isReachable(brick)) return false;
  return steady.boot === brick.boot && steady.absences === brick.absences;
}

/**
 * Returns the epoch before which the brick may drop unprotected chunks. Returns null if it may drop
 * nothing, because it was down or restarted during the last two marked epochs.
 */
export function sweepBefore(state: ClusterState, self: BrickNumber, boot: number): number | null {
  const { marked, steady } = state.gc;
  const own = steady[self];
  if (own === undefined || own.boot !== boot || own.since >= marked) return null;
  return marked - 1;
}

/**
 * Whether a chunk stored or protected in the epoch `protectedIn` may have been swept since. A shard
 * refuses new references to such a chunk.
 */
export function isTooOld(protectedIn: number, present: number): boolean {
  return protectedIn < present - 1;
}
