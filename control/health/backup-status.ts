import {
  type ArchiveRunRecord,
  type RepositoryRecord,
  repositoryById,
} from "../../brick/cluster/backup-status.ts";
import {
  type ClusterState,
  type VolumeRecord,
  volumeByUuid,
} from "../../brick/cluster/cluster-state.ts";
import { workerBrickOf } from "../../brick/cluster/worker-brick.ts";
import { type Progress, progressOf } from "../../brick/metrics/progress.ts";
import type { JobSummary } from "../api/api.ts";
import type { BackupSummary } from "../api/backup-api.ts";
import { volumesText } from "../state/event-rules-snapshots.ts";
import type { BrickStats } from "../node/brick-stats.ts";
import type { HealthFacts } from "./facts.ts";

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

/** How each volume in use is backed up to each repository that has to do with it. */
export function backupsOf(state: ClusterState, stats: Stats): BackupSummary[] {
  const ofEachVolume = <Group extends { uuids: readonly string[] }>(group: Group) =>
    group.uuids.map((uuid) => ({ ...group, uuid }));
  const runs = byPair(Object.values(state.archiveRuns).flatMap(ofEachVolume));
  const newest = byPair(state.archived);
  const scheduled = byPair(state.archiveSchedules.flatMap(ofEachVolume));
  const pairs = new Map<string, Pair>([...scheduled, ...runs, ...newest]);
  const backups = [...pairs].flatMap(([pair, { uuid, repository }]): BackupSummary[] => {
    const volume = volumeByUuid(state, uuid);
    if (volume === undefined) return [];
    const last = newest.get(pair);
    const run = runs.get(pair);
    const stuck = run === undefined ? null : obstacleOf(state, run);
    return [
      {
        volume: volume.name,
        repository: repositoryById(state, repository)!.name,
        lastGoodMs: last?.takenMs ?? 0,
        score: last?.score ?? "",
        progress: run === undefined ? null : (progressIn(stats, run, [uuid])[0] ?? notCounted),
        fault: stuck?.why ?? "",
        faultSinceMs: stuck?.sinceMs ?? 0,
      },
    ];
  });
  const order = ({ volume, repository }: BackupSummary) => `${volume} ${repository}`;
  return backups.sort((a, b) => (order(a) < order(b) ? -1 : 1));
}

export interface OldBackup {
  readonly volume: VolumeRecord;
  readonly repository: RepositoryRecord;
  readonly everyMs: number;
  /** When the last good backup was taken, or the schedule set if there is none. */
  readonly sinceMs: number;
  readonly isFirst: boolean;
}

/** Scheduled volumes whose last good backup is older than twice the time between two. */
export function oldBackups(state: ClusterState, wallMs: number): OldBackup[] {
  const newest = byPair(state.archived);
  return state.archiveSchedules.flatMap(({ uuids, repository: id, everyMs, setMs }) => {
    const repository = repositoryById(state, id)!;
    return uuids.flatMap((uuid) => {
      const volume = volumeByUuid(state, uuid);
      const last = newest.get(pairKey({ uuid, repository: id }));
      const sinceMs = last?.takenMs ?? setMs;
      if (volume === undefined || wallMs - sinceMs <= 2 * everyMs) return [];
      return [{ volume, repository, everyMs, sinceMs, isFirst: last === undefined }];
    });
  });
}

/** Runs that go on now, or wait. */
export function archiveJobs({ state, stats }: HealthFacts): JobSummary[] {
  return Object.values(state.archiveRuns).map((run) => {
    const repository = repositoryById(state, run.repository)!;
    const { uuids } = run;
    // What later volumes have to send is not counted yet.
    const begun = progressIn(stats, run, uuids);
    const which = uuids.length === 1 ? "" : `, number ${begun.length || 1} of ${uuids.length}`;
    return {
      kind: "archive",
      brick: 0,
      what: `archiving ${volumesText(state, uuids)} to ${repository.name}${which}`,
      progress: begun.at(-1) ?? notCounted,
      waitsFor: obstacleOf(state, run)?.why ?? "",
    };
  });
}

/** Why a run cannot go on; null: nothing is known to be in the way. */
export function obstacleOf(
  state: ClusterState,
  { repository: id, fault, faultSinceMs, begunMs }: ArchiveRunRecord,
): { readonly why: string; readonly sinceMs: number } | null {
  const repository = repositoryById(state, id)!;
  if (repository.brick !== 0 && workerBrickOf(state, repository) === null) {
    const why = `brick ${repository.brick}, which alone reaches ${repository.address}, is not up`;
    return { why, sinceMs: fault === "" ? begunMs : faultSinceMs };
  }
  return fault === "" ? null : { why: fault, sinceMs: faultSinceMs };
}

/** How far the volumes of a run are, in the order in which they are archived. */
function progressIn(
  stats: Stats,
  { repository }: ArchiveRunRecord,
  uuids: readonly string[],
): Progress[] {
  return [...stats.values()]
    .flatMap(({ archives }) => archives)
    .filter((report) => report.repository === repository && uuids.includes(report.uuid))
    .map(({ progress }) => progress);
}
