/**
 * A file outlives the build that wrote it, and two sites, or a host and its cluster, never upgrade
 * together. So each such format carries a version, and one rule holds for all of them: a reader
 * refuses a version that it does not know, and says so. It never takes the data for absent or
 * damaged, because it would then replace or delete what another build needs.
 *
 * Two kinds of format are guarded elsewhere: the binary files of a store by the superblock's
 * version, and the messages and commands within a cluster by its feature level (docs/formats.md).
 */

/** The version that this build writes and reads, by format. */
export const formatVersions = {
  "brick.json": 1,
  "keys.sealed": 1,
  "index.json": 1,
  "peers.json": 1,
  "sightings.json": 1,
  "history record": 1,
  "build.json": 1,
  "disks.json": 1,
  "server.json": 1,
  "bootstrap record": 1,
  "attachment file": 1,
  "CSI volume record": 1,
  "CSI publish context": 1,
  "token file": 1,
  "Proxmox disk record": 1,
  "Proxmox call": 1,
  "repository.json": 2,
  "backup record": 1,
  "removal list": 1,
  "backup fragment": 2,
  "list of backup servers": 1,
  "join request": 1,
  "attach request": 1,
  "site message": 1,
  "mirror greeting": 1,
} as const;
export type FormatName = keyof typeof formatVersions;

/** Another build has written the data. The message is for operators. */
export class UnknownVersionError extends Error {
  override readonly name = "UnknownVersionError";
}

/** The value as it is stored or sent: with `version` as its first field. */
export function withVersion<Name extends FormatName, Value extends object>(
  format: Name,
  value: Value,
) {
  return { version: formatVersions[format], ...value };
}

/**
 * Says why this build cannot read a value whose `version` is another number. Returns null for all
 * other values, damaged ones too. `what` names the value in the text, usually by its path.
 */
export function versionRefusal(
  format: FormatName,
  value: unknown,
  what = `the ${format}`,
): string | null {
  const [found, known] = [(value as { version?: unknown } | null)?.version, formatVersions[format]];
  if (!Number.isSafeInteger(found) || found === known) return null;
  const older = Number(found) > known ? "reads" : "wrote";
  return `${what} has format version ${found}, but its reader knows only version ${known}: upgrade the END that ${older} it`;
}

/**
 * Parses JSON, and checks its version before anything else. Throws `UnknownVersionError` for
 * another version, and `SyntaxError` if the text is no JSON or has no version.
 */
export function parseVersioned(format: FormatName, text: string | Buffer, what?: string): unknown {
  const value = JSON.parse(String(text));
  const refusal = versionRefusal(format, value, what);
  if (refusal !== null) throw new UnknownVersionError(refusal);
  if (value?.version !== formatVersions[format]) throw new SyntaxError("it has no version");
  return value;
}

/** What to tell an operator about a reader's error: the unknown version, or else `ifDamaged`. */
export function unreadableText(error: unknown, ifDamaged: string): string {
  return error instanceof UnknownVersionError ? error.message : ifDamaged;
}
