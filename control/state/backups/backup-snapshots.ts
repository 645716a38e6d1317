import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import type { BackupRunRecord } from "../../../brick/cluster/records/backups.ts";
import { withoutVolumes } from "../snapshots/schedule-commands.ts";

/**
 * Each backup run takes a snapshot. It is kept while the run reads it, and then as the base of the
 * next incremental backup, until each of its volumes has a newer backup.
 */

export function runReading(
  { backupRuns }: ClusterState,
  snapshot: string,
): BackupRunRecord | undefined {
  return Object.values(backupRuns).find((run) => run.snapshot === snapshot);
}

/** Deletes from `after` the unlocked snapshots that backups needed in `before` but no longer do. */
export function withoutIdleSnapshots(before: ClusterState, after: ClusterState): ClusterState {
  const needed = backupSnapshotIds(after);
  const idle = new Set([...backupSnapshotIds(before)].filter((id) => !needed.has(id)));
  if (idle.size === 0) return after;
  const isKept = ({ id, lockedUntilMs }: ClusterState["snapshots"][number]) =>
    !idle.has(id) || lockedUntilMs > after.clusterTimeMs;
  return { ...after, snapshots: after.snapshots.filter(isKept) };
}

/**
 * The ids of the snapshots that backups read or build on. An id stays reserved if its snapshot is
 * deleted: a later one in its place would make the next backup skip what was written in between.
 */
export function backupSnapshotIds({ backupRuns, backedUp }: ClusterState): Set<string> {
  return new Set([...Object.values(backupRuns), ...backedUp].map(({ snapshot }) => snapshot));
}

/** Forgets the backups of a volume that was destroyed. They stay in their repositories. */
export function withoutBackupsOf(state: ClusterState, uuid: string): ClusterState {
  const { backupSchedules, backupRuns, backedUp, backupsGivenUp } = state;
  const isOther = (record: { readonly uuid: string }) => record.uuid !== uuid;
  const runs = Object.values(backupRuns);
  const isKnown = [...backupSchedules, ...runs].some(({ uuids }) => uuids.includes(uuid));
  if (!isKnown && [...backedUp, ...(backupsGivenUp ?? [])].every(isOther)) return state;
  const left = withoutVolumes(runs, [uuid]).map((run) => [run.id, run] as const);
  return withoutIdleSnapshots(state, {
    ...state,
    backupSchedules: withoutVolumes(backupSchedules, [uuid]),
    backupRuns: Object.fromEntries(left),
    backedUp: backedUp.filter(isOther),
    ...(backupsGivenUp && { backupsGivenUp: backupsGivenUp.filter(isOther) }),
  });
}
