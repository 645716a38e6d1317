import { type ClusterState, snapshotById } from "../../../brick/cluster/cluster-state.ts";
import { type BackupRunRecord, backupSnapshotIds } from "../../../brick/cluster/records/backups.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { withoutVolumes } from "../snapshots/schedule-commands.ts";
import { kept, withEach } from "../tables.ts";

/**
 * Each backup run takes a snapshot. It is kept while the run reads it, and then as the base of the
 * next incremental backup. Each volume leaves it once it has a newer backup, so that one which
 * is no longer backed up does not keep the old data of the others.
 */

export function runReading(
  { backupRuns }: ClusterState,
  snapshot: string,
): BackupRunRecord | undefined {
  return Object.values(backupRuns).find((run) => run.snapshot === snapshot);
}

/** Deletes from `after` the unlocked snapshots that backups needed in `before` but no longer do. */
export function withoutIdleSnapshots(before: ClusterState, after: ClusterState): ClusterState {
  const needed = new Set(neededParts(after));
  const idle = new Set(neededParts(before).filter((part) => !needed.has(part)));
  if (idle.size === 0) return after;
  const [oldIds, ids] = [backupSnapshotIds(before), backupSnapshotIds(after)];
  const snapshots = after.snapshots.flatMap((snapshot) => {
    const { id, lockedUntilMs } = snapshot;
    if (!oldIds.has(id) || lockedUntilMs > after.clusterTimeMs) return snapshot;
    const volumes = kept(snapshot.volumes, (_part, uuid) => !idle.has(id + uuid));
    const count = Object.keys(volumes).length;
    if (!ids.has(id) || count === 0) return [];
    return count === Object.keys(snapshot.volumes).length ? snapshot : { ...snapshot, volumes };
  });
  return { ...after, snapshots };
}

/** What backups read or build on, each as a snapshot's id followed by a volume's uuid. */
function neededParts({ backupRuns, backedUp }: ClusterState): string[] {
  const runs = Object.values(backupRuns);
  const read = runs.flatMap(({ snapshot, uuids }) => uuids.map((uuid) => snapshot + uuid));
  return [...read, ...backedUp.map(({ snapshot, uuid }) => snapshot + uuid)];
}

/**
 * After an accepted loss, a map may be older than the backups that were read from it. A later
 * backup would skip the reverted grains as unchanged, and so differ from its volume.
 */
export function withoutBackupBases(state: ClusterState): ClusterState {
  if (!hasFeature(state, "fullBackupAfterLoss")) return state;
  const isNoBase = true;
  return {
    ...state,
    backedUp: state.backedUp.map((backup) => ({ ...backup, isNoBase })),
    backupRuns: withEach(
      state.backupRuns,
      (run): BackupRunRecord => (snapshotById(state, run.snapshot) ? { ...run, isNoBase } : run),
    ),
  };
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
