/**
 * An operator names a backup by its id or by its digest. Backups with equal data share a digest,
 * even across volumes, so a digest may not be enough. An ambiguous name is never resolved silently.
 */

/** What identifies a backup. */
interface Identified {
  /** The backup's id. */
  readonly backup: string;
  readonly digest: string;
  readonly uuid: string;
  readonly volume: string;
}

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
