import { backupIdStart } from "../../../brick/backup/backup-record.ts";
import {
  type ClusterState,
  type VolumeRecord,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import {
  type BackupRunRecord,
  type RepositoryRecord,
  repositoryById,
} from "../../../brick/cluster/records/backups.ts";
import { labelled } from "../../../brick/cluster/records/labels.ts";
import { workerBrickOf } from "../../../brick/cluster/worker-brick.ts";
import { type Progress, progressOf } from "../../../brick/metrics/progress.ts";
import type { BackupStatus, MissingBackup } from "../../api/resources/backup-resources.ts";
import type { Job } from "../../api/resources/cluster-resources.ts";
import { knownTime, progressView } from "../../api/resources/fields.ts";
import type { BrickStats } from "../../node/brick-stats.ts";
import { queueObstacle } from "../../planning/schedule-planner.ts";
import { coveredVolumes, selectedVolumes } from "../../state/schedules/coverage.ts";
import { type Schedule, schedulesOf } from "../../state/schedules/schedules.ts";
import { volumesText } from "../../state/snapshots/event-rules-snapshots.ts";
import type { HealthInput } from "../health-input.ts";

type Stats = ReadonlyMap<number, BrickStats>;

const notCounted = progressOf(0, 0, 0);

/** A volume and a repository, by their ids. */
interface Pair {
  readonly uuid: string;
  readonly repository: string;
}

const pairKey = ({ uuid, repository }: Pair) => `${uuid} ${repository}`;

function byPair<Item extends Pair>(items: readonly Item[]): Map<string, Item> {
  return new Map(items.map((item) => [pairKey(item), item]));
}

interface Scheduled extends Pair {
  readonly schedule: Schedule;
  readonly everyMs: number;
  /** Since when a backup is expected. Absent while a selector has not queued the volume. */
  readonly dueMs: number | undefined;
  readonly isQueued: boolean;
}

/** The scheduled backups, by `pairKey`. Of several schedules, the most frequent one counts. */
function scheduledPairs(state: ClusterState): Map<string, Scheduled> {
  const all = schedulesOf(state).flatMap((schedule) => {
    const { backup } = schedule;
    if (backup === undefined) return [];
    return coveredVolumes(state, schedule).map(({ uuid }) => {
      const dueMs = schedule.selector ? schedule.queue[uuid] : schedule.setMs;
      const isQueued = schedule.selector !== undefined && dueMs !== undefined;
      return { uuid, ...backup, schedule, dueMs, isQueued };
    });
  });
  return byPair<Scheduled>(all.reverse().sort((a, b) => b.everyMs - a.everyMs));
}

/** Without a schedule, a backup counts as recent for this long. */
export const recentBackupDays = 7;

/** The volumes that have no backup in any repository, or only an old one and no schedule. */
export function unsavedVolumes(state: ClusterState) {
  // A backup from the future was made under a wrong date, and may have any age.
  const ageMs = (takenMs: number) => Math.abs(state.wallTimeMs - takenMs);
  const newestMs = new Map<string, number>();
  for (const { uuid, takenMs } of state.backedUp) {
    if (ageMs(takenMs) < ageMs(newestMs.get(uuid) ?? Infinity)) newestMs.set(uuid, takenMs);
  }
  const recentMs = recentBackupDays * 24 * 3_600_000;
  const lacking = selectedVolumes(state, {})
    .map((volume) => ({ volume, takenMs: newestMs.get(volume.uuid) }))
    .filter(({ takenMs }) => takenMs === undefined || ageMs(takenMs) > recentMs);
  if (lacking.length === 0) return [];
  const scheduled = Map.groupBy(scheduledPairs(state).values(), ({ uuid }) => uuid);
  return lacking
    .map((found) => ({ ...found, schedules: scheduled.get(found.volume.uuid) ?? [] }))
    .filter(({ takenMs, schedules }) => takenMs === undefined || schedules.length === 0);
}

/** Describes the `unsavedVolumes`, sorted by name. */
export function volumesWithoutBackup(state: ClusterState): MissingBackup[] {
  return unsavedVolumes(state)
    .sort((a, b) => (a.volume.name < b.volume.name ? -1 : 1))
    .map(({ volume, takenMs, schedules }) => {
      const { name, project, labels } = volume;
      const ids = schedules.map(({ repository }) => repository);
      const scheduledTo = ids.map((id) => repositoryById(state, id)!.name).sort();
      const [waitsFor] = ids.flatMap((id) => queueObstacle(state, volume, id) ?? []);
      const lastGoodAt = knownTime(takenMs ?? 0);
      return { volume: name, project, ...labelled(labels), lastGoodAt, scheduledTo, waitsFor };
    });
}

/** The backup status of each volume, for each repository where it has a schedule, run or backup. */
export function backupStatusesOf(state: ClusterState, stats: Stats): BackupStatus[] {
  const ofEachVolume = <Group extends { uuids: readonly string[] }>(group: Group) =>
    group.uuids.map((uuid) => ({ ...group, uuid }));
  const runs = byPair(Object.values(state.backupRuns).flatMap(ofEachVolume));
  const newest = byPair(state.backedUp);
  const scheduled = scheduledPairs(state);
  const pairs = new Map<string, Pair>([...scheduled, ...runs, ...newest]);
  const backupStatuses = [...pairs].flatMap(([pair, { uuid, repository }]): BackupStatus[] => {
    const volume = volumeByUuid(state, uuid);
    if (volume === undefined) return [];
    const last = newest.get(pair);
    const run = runs.get(pair);
    const stuck = run === undefined ? null : obstacleOf(state, run);
    return [
      {
        volume: volume.name,
        repository: repositoryById(state, repository)!.name,
        lastGoodAt: last && knownTime(last.takenMs),
        id: last && backupIdStart(last.snapshot, uuid),
        digest: last?.digest,
        run: run && progressView(progressIn(stats, run, [uuid])[0] ?? notCounted, ""),
        ...(scheduled.get(pair)?.isQueued && { queued: true }),
        fault: stuck?.why,
        faultSince: knownTime(stuck?.sinceMs ?? 0),
      },
    ];
  });
  const order = ({ volume, repository }: BackupStatus) => `${volume} ${repository}`;
  return backupStatuses.sort((a, b) => (order(a) < order(b) ? -1 : 1));
}

export interface OldBackup {
  readonly volume: VolumeRecord;
  readonly repository: RepositoryRecord;
  readonly schedule: Schedule;
  /** The time of the last good backup, or since when the first one is due. */
  readonly sinceMs: number;
  readonly isFirst: boolean;
}

/** Scheduled volumes whose last good backup is older than twice the schedule's period. */
export function oldBackups(state: ClusterState, wallMs: number): OldBackup[] {
  const newest = byPair(state.backedUp);
  return [...scheduledPairs(state)].flatMap(([pair, scheduled]) => {
    const { uuid, repository: id, everyMs, dueMs, schedule } = scheduled;
    const volume = volumeByUuid(state, uuid);
    const last = newest.get(pair);
    const sinceMs = last?.takenMs ?? dueMs ?? wallMs;
    // A time in the future, from a clock that was ahead, must not hide that backups have stopped.
    if (volume === undefined || Math.abs(wallMs - sinceMs) <= 2 * everyMs) return [];
    const repository = repositoryById(state, id)!;
    return [{ volume, repository, schedule, sinceMs, isFirst: last === undefined }];
  });
}

/** One job for each running or stalled backup. */
export function backupJobs({ state, stats }: HealthInput): Job[] {
  return Object.values(state.backupRuns).map((run) => {
    const repository = repositoryById(state, run.repository)!;
    const { uuids } = run;
    // A run backs up its volumes in turn, and only those that it has started report progress.
    const begun = progressIn(stats, run, uuids);
    const which = uuids.length === 1 ? "" : `, number ${begun.length || 1} of ${uuids.length}`;
    return {
      kind: "backup",
      state: "running",
      what: `backing up ${volumesText(state, uuids)} to ${repository.name}${which}`,
      ...progressView(begun.at(-1) ?? notCounted, obstacleOf(state, run)?.why ?? ""),
    };
  });
}

/** Why a backup run is stalled, or null if no obstacle is known. */
export function obstacleOf(
  state: ClusterState,
  { repository: id, fault, faultSinceMs, begunMs }: BackupRunRecord,
): { readonly why: string; readonly sinceMs: number } | null {
  const repository = repositoryById(state, id)!;
  if (repository.brick !== 0 && workerBrickOf(state, repository) === null) {
    const why = `brick ${repository.brick}, which alone reaches ${repository.address}, is not up`;
    return { why, sinceMs: fault === "" ? begunMs : faultSinceMs };
  }
  return fault === "" ? null : { why: fault, sinceMs: faultSinceMs };
}

/** The progress of a run's volumes, in the order in which they are backed up. */
function progressIn(
  stats: Stats,
  { repository }: BackupRunRecord,
  uuids: readonly string[],
): Progress[] {
  return [...stats.values()]
    .flatMap(({ backups }) => backups)
    .filter((report) => report.repository === repository && uuids.includes(report.uuid))
    .map(({ progress }) => progress);
}
