import type { BackupSchedule, BackupStatus } from "../../../api/resources/backup-resources.ts";
import { seriousProblems } from "../parts/problems.ts";
import { counted, firstOf, sentence } from "../text/words.ts";

/** Computes the backup state of each volume, and a headline for all of them. */

export interface BackupRow {
  readonly volume: string;
  /** Null if the volume was never backed up. */
  readonly backupStatus: BackupStatus | null;
  readonly isOld: boolean;
}

/** Without a schedule, a backup is overdue after a week. */
const unscheduledSeconds = 7 * 24 * 3600;

/** A row for each volume and repository, in the order of the volumes. */
export function backupRows(
  volumes: readonly string[],
  backupStatuses: readonly BackupStatus[],
  schedules: readonly BackupSchedule[],
  now: Date,
): BackupRow[] {
  const backupStatusesOf = Map.groupBy(backupStatuses, ({ volume }) => volume);
  // The most frequent of several schedules counts.
  const scheduleOf = new Map(
    schedules
      .toSorted((a, b) => b.everySeconds - a.everySeconds)
      .flatMap((schedule) =>
        schedule.volumes.map((volume) => [`${volume} ${schedule.repository}`, schedule]),
      ),
  );
  return volumes.flatMap((volume): BackupRow[] => {
    const own = backupStatusesOf.get(volume);
    if (own === undefined) return [{ volume, backupStatus: null, isOld: false }];
    return own.map((backupStatus) => {
      const schedule = scheduleOf.get(`${volume} ${backupStatus.repository}`);
      return { volume, backupStatus, isOld: isOld(backupStatus, schedule, now) };
    });
  });
}

/** A backup is overdue after two periods, because the next one may take a whole period. */
function isOld(
  { lastGoodAt, run }: BackupStatus,
  schedule: BackupSchedule | undefined,
  now: Date,
): boolean {
  // A first backup waits for the calendar, and that of a selector's new volume for the next period.
  const mayWait = schedule?.selector !== undefined || schedule?.calendar !== undefined;
  if (lastGoodAt === undefined) return run === undefined && !mayWait;
  const seconds = (now.getTime() - Date.parse(lastGoodAt)) / 1000;
  return seconds > (schedule === undefined ? unscheduledSeconds : 2 * schedule.everySeconds);
}

const namesMax = 4;

export interface Headline {
  readonly tone: "good" | "plain" | "warning" | "critical";
  readonly title: string;
  readonly text: string;
}

/** Reports the worst state: stalled, then overdue, then any other problem, then never backed up. */
export function backupHeadline(rows: readonly BackupRow[]): Headline {
  const namesOf = (some: readonly BackupRow[]) => [...new Set(some.map(({ volume }) => volume))];
  const stuck = rows.filter(({ backupStatus }) => backupStatus?.fault !== undefined);
  const failing = namesOf(stuck);
  const old = namesOf(rows.filter(({ isOld: tooOld }) => tooOld));
  const saved = new Set(namesOf(rows.filter(({ backupStatus }) => backupStatus?.lastGoodAt)));
  const never = namesOf(rows).filter((name) => !saved.has(name));
  if (failing.length > 0) {
    const title = `The backup of ${counted(failing.length, "volume")} is stalled`;
    return {
      tone: "warning",
      title,
      text: `${firstOf(failing, namesMax)}: ${stuck[0]!.backupStatus!.fault}.`,
    };
  }
  if (old.length > 0) {
    const title = `The last backup of ${counted(old.length, "volume")} is old`;
    return { tone: "warning", title, text: `${firstOf(old, namesMax)}.` };
  }
  const troubled = rows.filter(
    ({ backupStatus }) => seriousProblems(backupStatus ?? {}).length > 0,
  );
  if (troubled.length > 0) {
    const { severity, what } = seriousProblems(troubled[0]!.backupStatus!)[0]!;
    const title = `The backups of ${counted(namesOf(troubled).length, "volume")} have a problem`;
    return { tone: severity, title, text: sentence(what) };
  }
  if (never.length > 0) {
    const title = `${counted(never.length, "volume")} ${never.length === 1 ? "has" : "have"} no backup`;
    return { tone: "plain", title, text: `${firstOf(never, namesMax)}.` };
  }
  return { tone: "good", title: "Every volume has a fresh backup", text: "" };
}
