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
 * Whether primaries may have the brick drop released chunks. While it was down, records may have
 * listed it without a claim. It knows those once it has had all marks of a later epoch.
 */
export function mayGetReleases(state: ClusterState, number: BrickNumber): boolean {
  const brick = brickOf(state, number);
  if (brick?.absences === 0) return true;
  return isSteady(state, number) && sweepBefore(state, number, brick!.boot) !== null;
}

/**
 * Whether the brick may answer marks without look-ups, and check them later. After a restart it has
 * lost some, and a check of the rest would pass.
 */
export function mayKeepMarks({ gc }: ClusterState, self: BrickNumber, boot: number): boolean {
  return gc.steady[self]?.boot === boot;
}

export function isCheckDue(state: ClusterState, self: BrickNumber, boot: number): boolean {
  return state.gc.isChecking === true && mayKeepMarks(state, self, boot);
}

/** Whether the epoch does without this shard, which must then send no marks (garbage.md). */
export function isSkipped({ gc }: ClusterState, shard: number): boolean {
  return gc.skipped?.shards[shard] !== undefined;
}

/** Numbers the passes over the map: each epoch has one, and a second one if a brick is doubted. */
export function markPassOf({ gc, gcEpoch }: ClusterState): number {
  return 2 * gcEpoch + (gc.doubted === undefined ? 0 : 1);
}

/**
 * The source of a primary's marks (chunk/mark-messages.ts). The checks vouch only for the marks
 * that were sent. Another primary's records may name other bricks, so a primary that has not made
 * the first pass itself has all marks of the second looked up.
 */
export function markSourceOf(
  { gc }: ClusterState,
  hasMadeFirstPass: boolean,
): "walk" | "recheck" | "other" {
  if (gc.doubted === undefined) return "walk";
  return hasMadeFirstPass ? "recheck" : "other";
}

/** Whether a recheck covers a chunk for which a record names these bricks. */
export function isDoubted({ gc }: ClusterState, holders: readonly BrickNumber[]): boolean {
  return holders.some((brick) => gc.doubted?.includes(brick));
}

/**
 * Whether a chunk last stored or marked live in GC epoch `protectedIn` may have been collected
 * since. A shard refuses new references to such a chunk.
 */
export function isTooOld(protectedIn: number, present: number): boolean {
  return protectedIn < present - 1;
}

/**
 * Data that becomes garbage in one GC epoch (mark pass) can be swept after two more epochs. By then
 * it has gone unmarked for two full epochs.
 */
export const epochsToWait = 2;
