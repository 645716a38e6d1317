import type { ClusterState, SpaceFreedRecord } from "./cluster-state.ts";

/**
 * Data that END deletes to make space is only freed by garbage collection. Until then END deletes
 * nothing more, and refuses no write.
 */

/** Bricks get at least this long to free space once garbage collection has marked its epochs. */
const sweepMsMin = 30_000;
/** The shorter limit while writes are blocked. Bricks then sweep at once and report when done. */
const urgentSweepMsMin = 2000;
/** Longest pause between two volumes destroyed for space, also if garbage collection is stuck. */
const spaceFreedWaitMsMax = 3_600_000;
/** A shortage has ended if nothing more is destroyed for this long after space has come free. */
const shortageGapMs = 120_000;

/**
 * Whether the last deletion made for space may still free some. Garbage collection must first mark
 * the epochs after it. The sweep then visits the same data, so it is allowed as much time.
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

/** How many deleted volumes have been destroyed early in the current space shortage. */
export function destroyedForSpace(
  { spaceFreed }: Pick<ClusterState, "spaceFreed">,
  nowMs: number,
): number {
  return isSpaceComing(spaceFreed, nowMs - shortageGapMs) ? (spaceFreed?.count ?? 0) : 0;
}
