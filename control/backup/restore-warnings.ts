import { isOfPresent, isOfVolume, type VolumeMeant } from "../../brick/backup/backup-choice.ts";
import type { FoundBackup } from "../../brick/backup/found-backup.ts";
import { printable } from "../../brick/printable.ts";
import { counted, listText } from "../state/counted-text.ts";
import { groupOf } from "../state/schedules/groups.ts";

/**
 * A name and a time choose one backup, which may not be what the operator expects. Above all, a
 * guest's disks are restored one by one. A run may have failed between two of them, or the next
 * one may end between two restores, so the same request can give disks of different moments.
 */

/** What to know about the `chosen` one of a repository's backups, which `meant` found at `atMs`. */
export function restoreWarnings(
  backups: readonly FoundBackup[],
  chosen: FoundBackup,
  meant: VolumeMeant,
  atMs = Infinity,
): string[] {
  // An id or a digest leaves no doubt.
  if (!isOfVolume(chosen, meant)) return [];
  const older = backups.filter(({ takenMs }) => takenMs <= atMs);
  return [
    namesakeWarning(chosen, meant),
    damageWarning(backups),
    groupWarning(older, chosen),
  ].flat();
}

/** Says so if the backup is not of the volume that has its name now. */
export function namesakeWarning(chosen: FoundBackup, meant: VolumeMeant): string[] {
  const { name, present } = meant;
  if (!present || chosen.volume !== name || isOfPresent(chosen, meant)) return [];
  const whose = chosen.clusterId === present.clusterId ? "an earlier" : "another cluster's";
  return [`this backup is of ${whose} volume ${name}, not of the present one`];
}

function damageWarning(backups: readonly FoundBackup[]): string[] {
  const { length } = backups.filter(({ digest }) => digest === "");
  if (length === 0) return [];
  return [`the repository has ${counted(length, "unreadable backup")}, which may be newer`];
}

function groupWarning(backups: readonly FoundBackup[], chosen: FoundBackup): string[] {
  const others = newestOfCompanions(backups, chosen);
  const namesOf = (some: FoundBackup[]) => listText(some.map(({ volume }) => printable(volume)));
  const advice = `give --at ${new Date(chosen.takenMs).toISOString()} for each`;
  const newer = others.filter(({ takenMs }) => takenMs > chosen.takenMs);
  if (newer.length > 0) {
    const what = `this backup is older than that of ${namesOf(newer)}, in the same group`;
    return [`${what}; restored alike, they would be of different moments: ${advice}`];
  }
  const equal = others.filter(({ takenMs }) => takenMs === chosen.takenMs);
  if (equal.length === 0) return [];
  return [`this backup was taken with ${namesOf(equal)}; to restore one moment, ${advice}`];
}

/** The newest backup of each volume that is in the same group, or was named in a run with it. */
function newestOfCompanions(backups: readonly FoundBackup[], chosen: FoundBackup): FoundBackup[] {
  const all = backups
    .filter(({ clusterId }) => clusterId === chosen.clusterId)
    .sort((a, b) => b.takenMs - a.takenMs);
  const groupAtBackup = (it: FoundBackup) => `${it.project} ${groupOf({ ...it, name: it.volume })}`;
  const group = groupAtBackup(chosen);
  // In the run of a selector schedule, unrelated volumes share the snapshot.
  const named = all.filter(({ uuid, schedule }) => uuid === chosen.uuid && schedule === undefined);
  const snapshots = new Set(named.map(({ snapshot }) => snapshot));
  return [...Map.groupBy(all, ({ uuid }) => uuid)]
    .filter(([uuid]) => uuid !== chosen.uuid)
    .filter(([, own]) =>
      own.some((it) => snapshots.has(it.snapshot) || groupAtBackup(it) === group),
    )
    .map(([, [newest]]) => newest!);
}
