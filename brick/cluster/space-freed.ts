import type { ClusterState, SpaceFreedRecord } from "./cluster-state.ts";

/**
 * What END deletes for lack of space is free only after garbage collection. Until then nothing more
 * is deleted, and no write is refused.
 */

/** Bricks get at least this long to free space once garbage collection has marked its epochs. */
const sweepMsMin = 30_000;
/** The same while writes wait. Bricks then sweep at once, and say when they are done. */
const urgentSweepMsMin = 2000;
/** Longest pause between two volumes destroyed for space, also if garbage collection is stuck. */
const spaceFreedWaitMsMax = 3_600_000;
/** A shortage has ended if nothing more is destroyed for this long after space has come free. */
const shortageGapMs = 120_000;

/**
 * Whether the last deletion that was to make space may still free some space. Garbage collection
 * frees nothing before it has marked the epochs of that time. Its sweep then visits the same data
 * as the marking, so it gets as much time.
 */
export function isSpaceComing(
  spaceFreed: SpaceFreedRecord | undefined,
  nowMs: number,
  doHostsWait = false,
): boolean {
  if (spaceFreed === undefined || nowMs - spaceFreed.atMs >= spaceFreedWaitMsMax) return false;
  const { atMs, markedMs } = spaceFreed;
  const leastMs = doHostsWait ? urgentSweepMsMin : sweepMsMin;
  return markedMs === 0 || nowMs - markedMs < Math.max(markedMs - atMs, leastMs);
}

/** How many deleted volumes the present shortage has cost so far. */
export function destroyedForSpace(
  { spaceFreed }: Pick<ClusterState, "spaceFreed">,
  nowMs: number,
): number {
  return isSpaceComing(spaceFreed, nowMs - shortageGapMs) ? (spaceFreed?.count ?? 0) : 0;
}
