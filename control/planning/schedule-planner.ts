import { assert } from "../../brick/assert.ts";
import { oversizeText } from "../../brick/backup/digest.ts";
import {
  type ClusterState,
  keptVolume,
  type VolumeRecord,
  volumeByUuid,
} from "../../brick/cluster/cluster-state.ts";
import { schedulePeriods, slotEndMs } from "../../brick/cluster/records/keep-rule.ts";
import type { SelectorSchedule } from "../../brick/cluster/records/selectors.ts";
import { isWhollyLed } from "../../brick/volume/attach/snapshot-taker.ts";
import { restoreObstacle } from "../state/backups/restore-commands.ts";
import type { CommandOf } from "../state/commands.ts";
import { limits, limitsOfEach } from "../state/limits/limits.ts";
import { tallyOf } from "../state/limits/usage.ts";
import { firstCopyObstacle } from "../state/mirrors/mirror-rules.ts";
import {
  exposureObstacle,
  queuedVolumes,
  selectorSchedulesOf,
} from "../state/schedules/coverage.ts";
import { groupsAmong } from "../state/schedules/groups.ts";
import { type Schedule, schedulesOf } from "../state/schedules/schedules.ts";
import { sanitizeObstacle } from "../state/snapshots/snapshot-commands.ts";
import { snapshotVolumesMax } from "../state/snapshots/snapshot-schema.ts";
import { scheduledPrefix } from "../state/values.ts";
import { runAfter } from "./calendar-runs.ts";

/**
 * Decides what the schedules do now. The state has only the date of each one's last run, and the
 * next run follows from that. So a new leader goes on where the last one stopped, and one run makes
 * up for all that were missed. A schedule that names its volumes then takes them together. One that
 * selects them queues them (brick/cluster/records/selectors.ts), and takes them group by group.
 */

const hour = 3_600_000;
/** A repository does one run at a time. More waiting runs would only let their snapshots age. */
const runsPerScheduleMax = 3;
assert(runsPerScheduleMax * limits.selectorSchedules.max < limits.backupRuns.max);
/** A group waits this long for a volume that cannot be taken, and then goes on without it. */
const groupWaitsMs = 10 * 60_000;

/** The date of the schedule's next run. If that is not after `wallMs`, the run is due. */
export function nextRunMs(schedule: Schedule, wallMs: number): number {
  const { calendar, backup, keep, setMs, begunMs } = schedule;
  // A last run that lies in the future means that the clock was ahead and has been corrected.
  if (begunMs === 0 || begunMs > wallMs + hour) return Math.min(setMs, wallMs);
  if (calendar !== undefined) return runAfter(calendar, begunMs);
  if (backup !== undefined) {
    return setMs + (Math.floor((begunMs - setMs) / backup.everyMs) + 1) * backup.everyMs;
  }
  // The random digits of an id stagger the schedules of snapshots over the hour.
  const id = schedule.selector ? schedule.id : schedule.uuids[0]!;
  const offsetMs = Math.ceil((Number.parseInt(id.slice(0, 8), 16) / 2 ** 32) * hour);
  const period = schedulePeriods.find((period) => keep[period] !== undefined)!;
  return slotEndMs(period, begunMs - offsetMs) + offsetMs;
}

export function isDue(schedule: Schedule, wallMs: number): boolean {
  return nextRunMs(schedule, wallMs) <= wallMs;
}

/** Queues the volumes of the selector schedules that are due. */
export function periodsDue(state: ClusterState, wallMs: number): CommandOf<"queueVolumes">[] {
  return selectorSchedulesOf(state)
    .filter((schedule) => isDue(schedule, wallMs))
    .map(({ id, backup, begunMs }) => {
      return {
        type: "queueVolumes",
        id,
        begunMs,
        ...(backup && { repository: backup.repository }),
      };
    });
}

/** Volumes to take at one instant. `schedule` is the id of a selector schedule. */
interface Due {
  readonly uuids: readonly string[];
  readonly schedule?: string;
}

export function snapshotsDue(state: ClusterState, wallMs: number): (Due & { name: string })[] {
  const busy = new Set(
    Object.values(state.pendingSnapshots).flatMap(({ kind, volumes }) =>
      kind === "scheduled" ? Object.keys(volumes) : [],
    ),
  );
  const name = nameAt(scheduledPrefix, wallMs);
  return schedulesOf(state)
    .filter(({ backup }) => backup === undefined)
    .flatMap((schedule) => {
      const groups = groupsDue(state, schedule, wallMs, busy).map(uuidsOf);
      if (!schedule.selector) return groups.map((uuids) => ({ name, uuids }));
      // Two schedules may take a snapshot of one volume in the same second.
      const ours = { name: `${name}-${schedule.id.slice(0, 4)}`, schedule: schedule.id };
      return groups.map((uuids) => ({ ...ours, uuids }));
    });
}

/**
 * The runs to begin, longest due first. Of two that share a volume and a repository only the first
 * begins, so in a fixed order a schedule that is always behind would starve others.
 */
export function backupsDue(state: ClusterState, wallMs: number): (Due & { repository: string })[] {
  const runsTo = Map.groupBy(Object.values(state.backupRuns), ({ repository }) => repository);
  const wanted = schedulesOf(state).flatMap((schedule) => {
    if (schedule.backup === undefined) return [];
    const { repository } = schedule.backup;
    const busy = new Set(runsTo.get(repository)?.flatMap(({ uuids }) => uuids));
    const groups = groupsDue(state, schedule, wallMs, busy);
    if (!schedule.selector) {
      const dueMs = nextRunMs(schedule, wallMs);
      return groups.map((group) => ({ run: { repository, uuids: uuidsOf(group) }, dueMs }));
    }
    return sharedRuns(state, schedule, groups).map((uuids) => {
      return {
        run: { repository, uuids, schedule: schedule.id },
        dueMs: schedule.queue[uuids[0]!]!,
      };
    });
  });
  return wanted.sort((a, b) => a.dueMs - b.dueMs).map(({ run }) => run);
}

/** The groups of volumes that the schedule takes now. A group waits while one of it is `busy`. */
function groupsDue(state: ClusterState, schedule: Schedule, wallMs: number, busy: Set<string>) {
  const groups = schedule.selector
    ? queuedGroups(state, schedule, wallMs)
    : isDue(schedule, wallMs)
      ? [schedule.uuids.flatMap((uuid) => volumeByUuid(state, uuid) ?? [])]
      : [];
  return groups.filter((group) => group.length > 0 && !group.some(({ uuid }) => busy.has(uuid)));
}

function queuedGroups(state: ClusterState, schedule: SelectorSchedule, wallMs: number) {
  const repository = schedule.backup?.repository;
  const ready = queuedVolumes(state, schedule).filter(
    (volume) => queueObstacle(state, volume, repository) === null,
  );
  const groups = groupsAmong(state, ready);
  // A backup run drops the volumes that hold it up by itself (`backupObstacles`).
  if (repository !== undefined) return groups;
  const canBeTaken = (volume: VolumeRecord) =>
    isWhollyLed(state, volume) &&
    (tallyOf(state, "snapshots").records.get(volume.uuid) ?? 0) < limitsOfEach.snapshots.max;
  return groups.flatMap((group) => {
    const isLate = wallMs - schedule.queue[group[0]!.uuid]! >= groupWaitsMs;
    return isLate ? [...Map.groupBy(group, canBeTaken).values()] : [group];
  });
}

/**
 * Groups share a run, because each run reads the repository's whole list. A run has those of one
 * project, and each project has one run at a time, so they take turns.
 */
function sharedRuns(state: ClusterState, schedule: SelectorSchedule, groups: VolumeRecord[][]) {
  const ours = Object.values(state.backupRuns).filter(
    (run) => run.schedule === schedule.id && run.repository === schedule.backup!.repository,
  );
  const served = new Set(ours.map(({ uuids }) => keptVolume(state, uuids[0]!)?.project));
  const runs = new Map<string | undefined, string[]>();
  for (const group of groups) {
    const { project } = group[0]!;
    if (served.has(project)) continue;
    const run = runs.getOrInsert(project, []);
    if (run.length + group.length <= snapshotVolumesMax) run.push(...uuidsOf(group));
  }
  return [...runs.values()].slice(0, Math.max(0, runsPerScheduleMax - ours.length));
}

function uuidsOf(volumes: readonly VolumeRecord[]): string[] {
  return volumes.map(({ uuid }) => uuid);
}

/** Why a volume must wait for a snapshot, or for a backup to `repository`. Null if it is ready. */
export function queueObstacle(state: ClusterState, volume: VolumeRecord, repository?: string) {
  const sanitizing = sanitizeObstacle(state, volume);
  if (sanitizing !== null) return sanitizing;
  const uncopied = firstCopyObstacle(state, volume.uuid);
  if (repository === undefined) return uncopied;
  const unfit = exposureObstacle(state, volume, repository) ?? sizeObstacle(volume);
  return unfit ?? restoreObstacle(volume) ?? uncopied;
}

/** Why a volume of this size cannot be backed up, or null if it can. */
export function sizeObstacle({ name, sizeBytes }: Pick<VolumeRecord, "name" | "sizeBytes">) {
  const why = oversizeText(sizeBytes);
  return why && `volume ${name} is too large: ${why}`;
}

/** Builds a snapshot name from a prefix and the UTC time, such as "auto-2026-12-24T13:05:07Z". */
export function nameAt(prefix: string, wallMs: number): string {
  return `${prefix}${new Date(wallMs).toISOString().slice(0, 19)}Z`;
}
