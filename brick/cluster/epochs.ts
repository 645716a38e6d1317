import type { BrickNumber } from "../sizes.ts";
import { brickOf, type ClusterState, isReachable } from "./cluster-state.ts";

/** The rules of garbage-collection epochs. docs/internals/garbage.md explains why they are safe. */

/**
 * Whether the brick has been up continuously, and so has received all GC marks of this epoch. Any
 * other brick does not sweep: it keeps all its chunks, and needs no marks.
 */
export function isSteady(state: ClusterState, number: BrickNumber): boolean {
  const steady = state.gc.steady[number];
  const brick = brickOf(state, number);
  if (steady === undefined || brick === undefined || !isReachable(brick)) return false;
  return steady.boot === brick.boot && steady.absences === brick.absences;
}

/**
 * The brick may garbage-collect chunks last stored or marked before the returned GC epoch. Null if
 * it must keep all, because it was down or restarted during the last two completed epochs.
 */
export function sweepBefore(state: ClusterState, self: BrickNumber, boot: number): number | null {
  const { marked, steady } = state.gc;
  const own = steady[self];
  if (own === undefined || own.boot !== boot || own.since >= marked) return null;
  return marked - 1;
}

/**
 * Whether the brick has to check the current epoch's marks now. After a restart it has lost some,
 * and a check of the rest would pass.
 */
export function isCheckDue({ gc }: ClusterState, self: BrickNumber, boot: number): boolean {
  if (!gc.isChecking || !gc.checkers?.includes(self)) return false;
  return gc.steady[self]?.boot === boot;
}

/**
 * Whether a chunk last stored or marked live in GC epoch `protectedIn` may have been collected
 * since. A shard refuses new references to such a chunk.
 */
export function isTooOld(protectedIn: number, present: number): boolean {
  return protectedIn < present - 1;
}
