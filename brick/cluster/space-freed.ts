import type { ClusterState } from "./cluster-state.ts";
import type { SpaceFreedRecord } from "./records/gc-records.ts";

/**
 * When space runs out, END destroys deleted volumes or old recovery points, but only garbage
 * collection frees their space. Until it has, END destroys nothing more and refuses no write.
 */

/** After the GC mark phase, bricks get at least this long to sweep before more is destroyed. */
const sweepMsMin = 30_000;
/** The same minimum while writes are blocked, when bricks sweep at once and report completion. */
const urgentSweepMsMin = 2000;
/** The longest wait for space before the next deleted volume is destroyed, even if GC is stuck. */
const spaceFreedWaitMsMax = 3_600_000;
/** A shortage has ended if nothing more is destroyed for this long after space has come free. */
const shortageGapMs = 120_000;

/**
 * Whether space from the last early deletion may still be freed. That is so until GC has finished
 * marking, and then for as long again, since the sweep visits the same data.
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
