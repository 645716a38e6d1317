import { printable } from "../../../../brick/printable.ts";
import type { VolumeWithDetails } from "../../../../control/api/details/volume-details.ts";
import { exactTimeText, timeText } from "../../command-line/health-text.ts";
import { table } from "../../command-line/table.ts";
import { backupSchedulesText, backupStatusText } from "../backups/backup-text.ts";
import { selectionName } from "../snapshots/selector-options.ts";
import { journalsText, schedulesText } from "../snapshots/snapshot.ts";

/** The parts of `volume show` that say who uses a volume, and what could bring its data back. */
export function detailsText({ name, connected, details }: VolumeWithDetails, wallMs: number) {
  if (details === undefined) return [];
  const { away, snapshotCount, newestSnapshots, schedules, journal, backups } = details;
  const sessions = [
    ...connected.map(({ host, brick }) => [printable(host), `at brick ${brick}`]),
    ...away.map(({ host, since }) => [printable(host), `away since ${timeText(since)}`]),
  ];
  const snapshots = newestSnapshots.map((it) => [it.name, exactTimeText(it.takenAt)]);
  const olderCount = snapshotCount - snapshots.length;
  const older = `\nand ${olderCount} older: \`endisk snapshot list --volume ${name}\``;
  return [
    sessions.length === 0 ? "no host is logged in" : table(["host", "session"], sessions),
    snapshotCount === 0
      ? "no snapshots"
      : table(["snapshot", "taken"], snapshots) + (olderCount > 0 ? older : ""),
    schedules.length === 0 ? "no snapshot schedule" : schedulesText(schedules, selectionName),
    ...(journal === undefined ? [] : [journalsText([journal])]),
    backups.length === 0 ? "no backup" : backupStatusText(backups, wallMs),
    ...(details.backupSchedules.length === 0
      ? []
      : [backupSchedulesText(details.backupSchedules, selectionName)]),
  ];
}
