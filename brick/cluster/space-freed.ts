import type { ClusterState, DeletedVolume } from "./cluster-state.ts";
import { epochsToWait } from "./epochs.ts";
import { backupPrefix } from "./records/backups.ts";
import type { SpaceFreedRecord } from "./records/gc-records.ts";

/**
 * When a write would be refused for lack of space, END frees what it keeps for convenience, but no
 * history. Only garbage collection makes that space usable. Until it has, END destroys nothing more
 * and refuses no write.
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
 * The ids of the snapshots of finished backups. They only make the next backup incremental, but
 * keep all data that hosts have overwritten or trimmed since.
 */
export function yieldingBases(state: ClusterState): string[] {
  const bases = new Set(state.backedUp.map(({ snapshot }) => snapshot));
  return state.snapshots
    .filter(({ id, name }) => bases.has(id) && name.startsWith(backupPrefix))
    .filter(({ lockedUntilMs }) => lockedUntilMs <= state.clusterTimeMs)
    .map(({ id }) => id);
}

/**
 * The deleted volumes that may be destroyed early. No snapshot or recovery point may go with them.
 * The state does not say whose writes have filled the bricks, so no other project may have volumes.
 */
export function yieldingVolumes(state: ClusterState): DeletedVolume[] {
  const writers = [...new Set(Object.values(state.volumes).map(({ project }) => project))];
  const wanted = state.snapshots.filter(({ name }) => !name.startsWith(backupPrefix));
  const withSnapshots = new Set(wanted.flatMap(({ volumes }) => Object.keys(volumes)));
  return Object.values(state.deleted)
    .filter(({ project }) => writers.every((writer) => writer === project))
    .filter(({ uuid, keepSnapshots }) => keepSnapshots || !withSnapshots.has(uuid))
    .filter(({ uuid }) => (state.journals[uuid]?.lines.length ?? 0) === 0);
}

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

/** Records that space was freed early, by destroying this many deleted volumes. */
export function withSpaceComing(state: ClusterState, volumeCount: number): ClusterState {
  const [atMs, epoch] = [state.clusterTimeMs, state.gcEpoch + epochsToWait];
  const count = destroyedForSpace(state, atMs) + volumeCount;
  return { ...state, spaceFreed: { atMs, epoch, markedMs: 0, count } };
}
