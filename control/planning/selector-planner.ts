import { assert } from "../../brick/assert.ts";
import {
  type ClusterState,
  keptVolume,
  type VolumeRecord,
} from "../../brick/cluster/cluster-state.ts";
import { restoreObstacle } from "../state/backups/restore-commands.ts";
import type { CommandOf } from "../state/commands.ts";
import { limits } from "../state/limits/limits.ts";
import { firstCopyObstacle } from "../state/mirrors/mirror-rules.ts";
import {
  exposureObstacle,
  queuedVolumes,
  selectorScheduleById,
  selectorSchedulesOf,
} from "../state/schedules/coverage.ts";
import { sanitizeObstacle } from "../state/snapshots/snapshot-commands.ts";
import { snapshotVolumesMax } from "../state/snapshots/snapshot-schema.ts";
import { scheduledPrefix } from "../state/values.ts";
import { backupsDue, isBackupDue } from "./backup-planner.ts";
import { isDue, nameAt } from "./schedule-planner.ts";

/** Decides what the selector schedules (brick/cluster/records/selectors.ts) do next. */

/** A repository does one run at a time. More waiting runs would only let their snapshots age. */
const runsPerScheduleMax = 3;
assert(runsPerScheduleMax * limits.selectorSchedules.max < limits.backupRuns.max);

/** Begins the periods that are due. One catches up on all that were missed. */
export function periodsDue(state: ClusterState, wallMs: number): CommandOf<"queueVolumes">[] {
  return selectorSchedulesOf(state).flatMap(({ id, backup, keep, setMs, begunMs }) => {
    const isNext = backup
      ? isBackupDue({ ...backup, setMs, begunMs }, wallMs)
      : isDue({ uuids: [id], keep, setMs, takenMs: begunMs }, wallMs);
    if (!isNext) return [];
    return { type: "queueVolumes", id, begunMs, ...(backup && { repository: backup.repository }) };
  });
}

/** Each volume gets a snapshot of its own, so that none waits for another, or keeps it alive. */
export function queuedSnapshots(state: ClusterState, wallMs: number) {
  return selectorSchedulesOf(state).flatMap((schedule) => {
    if (schedule.backup !== undefined) return [];
    // Two schedules may take a snapshot of one volume in the same second.
    const name = `${nameAt(scheduledPrefix, wallMs)}-${schedule.id.slice(0, 4)}`;
    return queuedVolumes(state, schedule)
      .filter((volume) => queueObstacle(state, volume) === null)
      .map(({ uuid }) => ({ name, uuids: [uuid], schedule: schedule.id }));
  });
}

/**
 * The runs that all schedules want, longest due first. Of two that share a volume and a repository
 * only the first begins, so in a fixed order a schedule that is always behind would starve others.
 */
export function backupsToBegin(state: ClusterState, wallMs: number) {
  const named = backupsDue(state, wallMs).map((run) => {
    const { begunMs, everyMs } = state.backupSchedules.find(
      ({ repository, uuids }) => repository === run.repository && uuids.includes(run.uuids[0]!),
    )!;
    return { run, dueMs: begunMs + everyMs };
  });
  const queued = queuedBackups(state).map((run) => {
    const { queue } = selectorScheduleById(state, run.schedule, run.repository)!;
    return { run, dueMs: queue[run.uuids[0]!]! };
  });
  return [...named, ...queued].sort((a, b) => a.dueMs - b.dueMs).map(({ run }) => run);
}

/**
 * The next runs of the queues. Volumes share a run, because each run reads the repository's whole
 * list. A run has those of one project, and each project has one at a time, so they take turns.
 */
export function queuedBackups(state: ClusterState) {
  return selectorSchedulesOf(state).flatMap((schedule) => {
    const repository = schedule.backup?.repository;
    if (repository === undefined) return [];
    const runs = Object.values(state.backupRuns).filter((run) => run.repository === repository);
    const ours = runs.filter((run) => run.schedule === schedule.id);
    if (ours.length >= runsPerScheduleMax) return [];
    const busy = new Set(runs.flatMap(({ uuids }) => uuids));
    const served = new Set(ours.map(({ uuids }) => keptVolume(state, uuids[0]!)?.project));
    const ready = queuedVolumes(state, schedule)
      .filter(({ uuid, project }) => !busy.has(uuid) && !served.has(project))
      .filter((volume) => queueObstacle(state, volume, repository) === null);
    const groups = [...Map.groupBy(ready, ({ project }) => project).values()];
    return groups.slice(0, runsPerScheduleMax - ours.length).map((volumes) => {
      const uuids = volumes.slice(0, snapshotVolumesMax).map(({ uuid }) => uuid);
      return { repository, uuids, schedule: schedule.id };
    });
  });
}

/** Why a volume must wait for a snapshot, or for a backup to `repository`. Null if it is ready. */
export function queueObstacle(state: ClusterState, volume: VolumeRecord, repository?: string) {
  const sanitizing = sanitizeObstacle(state, volume);
  if (sanitizing !== null) return sanitizing;
  const uncopied = firstCopyObstacle(state, volume.uuid);
  if (repository === undefined) return uncopied;
  return exposureObstacle(state, volume, repository) ?? restoreObstacle(volume) ?? uncopied;
}
