import { type BackupScheduleRecord, repositoryById } from "../../brick/cluster/backups.ts";
import {
  type ClusterState,
  snapshotById,
  volumeByUuid,
} from "../../brick/cluster/cluster-state.ts";
import { runReading } from "../state/backup-snapshots.ts";
import { earlyFreeShareMin, isShortOfSpace } from "../state/free-space.ts";
import { backupPrefix } from "../state/values.ts";
import { nameAt } from "./schedule-planner.ts";

/** Which backup runs begin now, and which snapshots they need. */

const hour = 3_600_000;

interface DueBackup {
  /** The repository's id. */
  readonly repository: string;
  readonly uuids: readonly string[];
}

/**
 * A schedule begins a run in each of its periods, but none while its volumes are still being
 * backed up to that repository. If some were missed, a single one makes up for them.
 */
export function backupsDue(state: ClusterState, wallMs: number): DueBackup[] {
  const runs = Object.values(state.backupRuns);
  return state.backupSchedules.flatMap((schedule) => {
    const { repository } = schedule;
    const uuids = schedule.uuids.filter((uuid) => volumeByUuid(state, uuid) !== undefined);
    const isBusy = runs.some(
      (run) => run.repository === repository && run.uuids.some((uuid) => uuids.includes(uuid)),
    );
    if (uuids.length === 0 || isBusy || !isBackupDue(schedule, wallMs)) return [];
    return [{ repository, uuids }];
  });
}

/** Periods count from when the schedule was set, so its time of day is the operator's choice. */
export function isBackupDue(schedule: BackupScheduleRecord, wallMs: number): boolean {
  const { everyMs, setMs, begunMs } = schedule;
  const periodAt = (atMs: number) => Math.floor((atMs - setMs) / everyMs);
  // Later than now: the clock was wrong then, and has been set back.
  return begunMs === 0 || periodAt(wallMs) > periodAt(begunMs) || begunMs > wallMs + hour;
}

export interface SnapshotToTake {
  /** The run's id, and that of its snapshot. */
  readonly run: string;
  readonly id: string;
  readonly name: string;
  /** None: all volumes of the run are deleted, and it can only be given up. */
  readonly uuids: readonly string[];
}

/** Snapshots that runs wait for, and that nobody takes at present. */
export function backupSnapshotsDue(state: ClusterState, wallMs: number): SnapshotToTake[] {
  return Object.values(state.backupRuns).flatMap(({ id, repository, snapshot, uuids }) => {
    const isThere =
      snapshotById(state, snapshot) !== undefined || state.cuts[snapshot] !== undefined;
    if (isThere) return [];
    const prefix = `${backupPrefix}${repositoryById(state, repository)!.name}-`;
    const inUse = uuids.filter((uuid) => volumeByUuid(state, uuid) !== undefined);
    const name = freeName(state, nameAt(prefix, wallMs));
    return [{ run: id, id: snapshot, name, uuids: inUse }];
  });
}

/** A volume may be backed up twice within a second. */
function freeName({ snapshots }: ClusterState, wanted: string): string {
  const taken = new Set(snapshots.map(({ name }) => name));
  let name = wanted;
  for (let count = 2; taken.has(name); count += 1) name = `${wanted}-${count}`;
  return name;
}

/**
 * The snapshots of finished backups, while space is short. They only spare the next run from
 * reading the whole volume, and they hold everything that hosts have overwritten or trimmed since.
 */
export function backupSnapshotsGivenUp(state: ClusterState): string[] {
  if (state.backedUp.length === 0 || !isShortOfSpace(state, earlyFreeShareMin)) return [];
  const kept = new Set(state.backedUp.map(({ snapshot }) => snapshot));
  return state.snapshots
    .filter(({ id, lockedUntilMs }) => kept.has(id) && lockedUntilMs <= state.clusterTimeMs)
    .filter(({ id, name }) => name.startsWith(backupPrefix) && !runReading(state, id))
    .map(({ id }) => id);
}
