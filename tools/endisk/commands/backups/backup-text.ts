import { keepText } from "../../../../brick/cluster/records/keep-rule.ts";
import { claimOf, inheritedLabels } from "../../../../brick/cluster/records/labels.ts";
import { exactDurationText } from "../../../../brick/metrics/duration-text.ts";
import { progressText } from "../../../../brick/metrics/progress.ts";
import { exactSizeText, sizeText } from "../../../../brick/metrics/size-text.ts";
import { printable } from "../../../../brick/printable.ts";
import type {
  Backup,
  BackupSchedule,
  BackupStatus,
  MissingBackup,
} from "../../../../control/api/resources/backup-resources.ts";
import { ageText, timeText } from "../../command-line/health-text.ts";
import { resourceTable } from "../../command-line/resource-table.ts";
import { timingCells } from "../snapshots/calendar-options.ts";
import { selectionText } from "../snapshots/selector-options.ts";

/** Formats a list of backups for the command line. */

export function backupsText(backups: readonly Backup[]): string {
  if (backups.length === 0) return "no backups";
  const ids = abbreviated(backups.map(({ id }) => id));
  const digests = abbreviated(backups.map(({ digest }) => digest));
  const uuids = new Map(backups.map(({ volume, volumeUuid }) => [volume, volumeUuid]));
  const others = backups.filter(({ volume, volumeUuid }) => uuids.get(volume) !== volumeUuid);
  const sharedNames = new Set(others.map(({ volume }) => volume));
  const rows = backups.map((one, at) => [
    ids[at]!,
    sharedNames.has(one.volume) ? `${one.volume} (${one.volumeUuid})` : one.volume,
    timeText(one.takenAt),
    exactSizeText(one.sizeBytes),
    one.addedBytes === undefined ? "-" : sizeText(one.addedBytes),
    digests[at]!,
    one.lockedUntil === undefined ? "" : timeText(one.lockedUntil),
  ]);
  return ownedTable(
    ["id", "volume", "taken", "size", "added", "digest", "locked until"],
    rows,
    backups,
  );
}

export function missingBackupsText(missing: readonly MissingBackup[]): string {
  if (missing.length === 0) return "every volume has a backup";
  const rows = missing.map(({ volume, lastGoodAt, scheduledTo }) => [
    volume,
    lastGoodAt ? timeText(lastGoodAt) : "NONE",
    scheduledTo.join(", ") || "NONE",
  ]);
  const listed = ownedTable(["volume", "newest backup", "scheduled to"], rows, missing);
  return [listed, ...missing.flatMap(({ waitsFor }) => waitsFor ?? [])].join("\n");
}

type Described = Pick<Backup, "project" | "labels" | "problems">;

const ownerColumns: Record<string, (item: Described) => string | undefined> = {
  project: ({ project }) => project,
  claim: claimOf,
  labels: ({ labels }) =>
    Object.entries(inheritedLabels(labels))
      .filter(([key]) => !key.startsWith("kubernetes/"))
      .map((pair) => pair.join("="))
      .join(","),
};

/** A table with a row for each item, and those of `ownerColumns` that any item fills. */
export function ownedTable(heads: string[], rows: string[][], items: readonly Described[]): string {
  const used = Object.entries(ownerColumns).filter(([, cellOf]) => items.some(cellOf));
  const cellsAt = (at: number) => used.map(([, cellOf]) => printable(cellOf(items[at]!) ?? ""));
  const wider = rows.map((row, at) => [...row, ...cellsAt(at)]);
  return resourceTable([...heads, ...used.map(([head]) => head)], wider, items);
}

const shownDigitsMin = 8;

/** Abbreviates hex texts, keeping enough digits to tell them apart. */
function abbreviated(texts: readonly string[]): string[] {
  const distinct = [...new Set(texts)];
  let digits = shownDigitsMin;
  while (new Set(distinct.map((text) => text.slice(0, digits))).size < distinct.length) digits += 1;
  return texts.map((text) => text.slice(0, digits));
}

export function backupStatusText(backupStatuses: readonly BackupStatus[], wallMs: number): string {
  if (backupStatuses.length === 0) return "no volume is backed up; `endisk backup create` does it";
  const rows = backupStatuses.map((one) => [
    one.volume,
    one.repository,
    one.lastGoodAt === undefined ? "NEVER" : `${ageText(one.lastGoodAt, wallMs)} ago`,
    stateText(one, wallMs),
  ]);
  return resourceTable(["volume", "to", "last good", "now"], rows, backupStatuses);
}

/** `left` are the volumes that still have backups in this repository. */
export function cancelledText(repository: string, left: readonly BackupStatus[], wallMs: number) {
  if (left.length === 0) return `no backup to ${repository} is running now`;
  return backupStatusText(left, wallMs);
}

function stateText({ run, queued, fault, faultSince }: BackupStatus, wallMs: number): string {
  const since = faultSince === undefined ? "" : ` for ${ageText(faultSince, wallMs)}`;
  if (fault !== undefined) return `FAILED${since}: ${fault}`;
  if (run !== undefined) return progressText(run);
  return queued ? "queued" : "-";
}

export function backupSchedulesText(
  schedules: readonly BackupSchedule[],
  titleOf = selectionText,
): string {
  if (schedules.length === 0) return "no schedules";
  const rows = schedules.map((one) => [
    titleOf(one),
    one.repository,
    ...timingCells(one, `every ${exactDurationText(1000 * one.everySeconds)}`),
    keepText(one.keep),
  ]);
  return resourceTable(["scheduled volumes", "to", "runs", "next run", "keeps"], rows, schedules);
}
