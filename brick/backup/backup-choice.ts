/**
 * An operator names a backup by its id, by its digest, or by its volume and a time. Backups with
 * equal data share a digest, even across volumes, and volumes may have had the same name. An
 * ambiguous name is never resolved silently.
 */

/** What identifies a backup. */
interface Identified {
  /** The backup's id. */
  readonly backup: string;
  readonly digest: string;
  readonly uuid: string;
  readonly volume: string;
}

interface Dated extends Identified {
  readonly clusterId: string;
  readonly takenMs: number;
}

/** A volume's name or uuid as it was given, and the volume that has it in the cluster now. */
export interface VolumeMeant {
  readonly name: string;
  readonly present?: { readonly clusterId: string; readonly uuid: string } | undefined;
}

/** The shortest prefix accepted: long enough that a typo is unlikely to match a backup. */
export const backupDigitsMin = 6;
export const backupDigitsForm = new RegExp(`^[0-9a-f]{${backupDigitsMin},64}$`);

/** The most backups that a message names. */
const namedMax = 5;

export type BackupChoice<Backup> =
  | { readonly ok: true; readonly backup: Backup }
  | { readonly ok: false; readonly code: "not_found" | "conflict"; readonly why: string };

/**
 * Finds the backup whose id or digest begins with `digits`. A restore may take the first of several
 * that have the same data and are of the same volume, since all of them give the same result.
 */
export function chooseBackup<Backup extends Identified>(
  backups: readonly Backup[],
  digits: string,
  purpose: "restore" | "change",
): BackupChoice<Backup> {
  const found = backups.filter(
    ({ backup, digest }) => backup.startsWith(digits) || digest.startsWith(digits),
  );
  const [first] = found;
  if (first === undefined) return { ok: false, code: "not_found", why: `has no backup ${digits}` };
  const isEqual = found.every(({ digest, uuid }) => digest === first.digest && uuid === first.uuid);
  if (found.length === 1 || (purpose === "restore" && isEqual)) return { ok: true, backup: first };
  const named = found.slice(0, namedMax).map(({ backup, volume }) => `${backup} of ${volume}`);
  const more = found.length > namedMax ? ", ..." : "";
  const why = `has ${found.length} backups that match ${digits}; give the id of one: ${named.join(", ")}${more}`;
  return { ok: false, code: "conflict", why };
}

export function isOfPresent({ clusterId, uuid }: Dated, { present }: VolumeMeant): boolean {
  return uuid === present?.uuid && clusterId === present.clusterId;
}

/** A volume's backups include those from before it was renamed, and those of its namesakes. */
export function isOfVolume(backup: Dated, meant: VolumeMeant): boolean {
  return [backup.volume, backup.uuid].includes(meant.name) || isOfPresent(backup, meant);
}

/**
 * Finds the volume's newest backup from that time or before, as `--at` does among snapshots. A
 * namesake counts only if the present volume has no such backup.
 */
export function backupAt<Backup extends Dated>(
  backups: readonly Backup[],
  meant: VolumeMeant,
  atMs = Infinity,
): BackupChoice<Backup> {
  const all = backups.filter((it) => isOfVolume(it, meant)).sort((a, b) => b.takenMs - a.takenMs);
  const old = all.filter(({ takenMs }) => takenMs <= atMs);
  const series = Map.groupBy(old, ({ clusterId, uuid }) => clusterId + uuid);
  const newest = [...series.values()].map(([first]) => first!);
  const backup = newest.length === 1 ? newest[0] : newest.find((it) => isOfPresent(it, meant));
  if (backup !== undefined) return { ok: true, backup };
  const timeOf = ({ takenMs }: Backup) => new Date(takenMs).toISOString();
  if (newest.length === 0) {
    const oldest = all.at(-1);
    const when = oldest ? ` from that time or before; the oldest is from ${timeOf(oldest)}` : "";
    return { ok: false, code: "not_found", why: `has no backup of a volume ${meant.name}${when}` };
  }
  const named = newest.slice(0, namedMax).map((it) => `${it.backup} from ${timeOf(it)}`);
  const more = newest.length > namedMax ? ", ..." : "";
  const why = `has backups of ${newest.length} volumes that were called ${meant.name}; give the id of one: ${named.join(", ")}${more}`;
  return { ok: false, code: "conflict", why };
}

/** Finds a backup to restore by a word that may be an id, a digest or a volume's name. */
export function findBackup<Backup extends Dated>(
  backups: readonly Backup[],
  meant: VolumeMeant,
  atMs?: number,
): BackupChoice<Backup> {
  const byVolume = backupAt(backups, meant, atMs);
  if (atMs !== undefined || !backupDigitsForm.test(meant.name)) return byVolume;
  const byDigits = chooseBackup(backups, meant.name, "restore");
  const isAbsent = (choice: typeof byDigits) => !choice.ok && choice.code === "not_found";
  if (isAbsent(byVolume)) return byDigits;
  if (isAbsent(byDigits)) return byVolume;
  const why = `has both a volume and a backup ${meant.name}; give more digits, or --at for the volume`;
  return { ok: false, code: "conflict", why };
}
