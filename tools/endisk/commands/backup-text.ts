import type { ArchiveRecord } from "../../../brick/backup/backup-record.ts";
import { durationText, exactDurationText } from "../../../brick/metrics/duration-text.ts";
import { progressText } from "../../../brick/metrics/progress.ts";
import { exactSizeText } from "../../../brick/metrics/size-text.ts";
import type {
  ArchiveSchedule,
  ArchiveSummary,
  BackupSummary,
} from "../../../control/api/backup-api.ts";
import { table } from "../command-line/table.ts";
import { timeText } from "./health-text.ts";

/** Archives and how old they are, as the command line shows them. */

export function archivesText(archives: readonly ArchiveSummary[]): string {
  if (archives.length === 0) return "no archives";
  const shown = shortScores(archives);
  const rows = archives.map((one, at) => [
    shown[at]!,
    one.volume,
    timeText(one.takenMs),
    exactSizeText(one.sizeBytes),
    one.lockedUntilMs === 0 ? "" : timeText(one.lockedUntilMs),
  ]);
  return table(["score", "volume", "taken", "size", "locked until"], rows);
}

/** Archives as they are found in a repository without any cluster. */
export function recordsText(records: readonly ArchiveRecord[]): string {
  if (records.length === 0) return "no archives";
  const shown = shortScores(records);
  const rows = records.map(({ volume, snapshot, sizeBytes }, at) => [
    shown[at]!,
    volume.name,
    timeText(snapshot.takenMs),
    exactSizeText(sizeBytes),
  ]);
  return table(["score", "volume", "taken", "size"], rows);
}

const shownDigitsMin = 8;

/** As many digits as tell every score in the list from all others. */
function shortScores(archives: readonly { readonly score: string }[]): string[] {
  const scores = [...new Set(archives.map(({ score }) => score))];
  let digits = shownDigitsMin;
  while (new Set(scores.map((score) => score.slice(0, digits))).size < scores.length) digits += 1;
  return archives.map(({ score }) => score.slice(0, digits));
}

export function backupsText(backups: readonly BackupSummary[], wallMs: number): string {
  if (backups.length === 0) return "no volume is archived; `endisk archive create` does it";
  const rows = backups.map((one) => [
    one.volume,
    one.repository,
    one.lastGoodMs === 0 ? "NEVER" : `${durationText(wallMs - one.lastGoodMs)} ago`,
    stateText(one, wallMs),
  ]);
  return table(["volume", "to", "last good", "now"], rows);
}

function stateText({ progress, fault, faultSinceMs }: BackupSummary, wallMs: number): string {
  if (fault !== "") return `FAILED for ${durationText(wallMs - faultSinceMs)}: ${fault}`;
  return progress === null ? "-" : progressText(progress);
}

export function archiveSchedulesText(schedules: readonly ArchiveSchedule[]): string {
  if (schedules.length === 0) return "no schedules";
  const rows = schedules.map((one) => [
    one.volumes.join(", "),
    one.repository,
    exactDurationText(one.everyMs),
    one.keep,
  ]);
  return table(["scheduled volumes", "to", "every", "keeps"], rows);
}
