import { z } from "zod";
import { digestOf, zeroHash } from "./digest.ts";
import { type Entry, placeBytes, zeroEntry } from "./page.ts";

/** JSON objects of a repository. */

const hex = (bytes: number) => z.string().regex(new RegExp(`^[0-9a-f]{${2 * bytes}}$`));
const count = z.int().min(0);

/** `repository.json`, which is never encrypted. */
export const repositoryFile = z.object({
  version: z.literal(1),
  id: hex(16),
  /** The public key that objects are encrypted for; "": they are not encrypted. */
  recipient: z.string(),
  madeMs: count,
});
export type RepositoryFile = z.infer<typeof repositoryFile>;

const backupSchema = z.object({
  version: z.literal(1),
  /** Proves the whole content (digest.ts). */
  digest: hex(32),
  sizeBytes: count,
  /** The highest page. */
  top: z.object({ hash: hex(32), place: hex(placeBytes) }),
  volume: z.object({ name: z.string(), uuid: hex(16) }),
  clusterId: hex(16),
  /** A schedule made it, and deletes it once it is not needed any more. */
  isScheduled: z.boolean(),
  snapshot: z.object({
    id: hex(16),
    name: z.string(),
    /** Wall clock, ms since 1970. */
    takenMs: count,
    /** How many volumes it has. Each gets a backup of its own. */
    volumeCount: count,
  }),
  /** The removal lists that none of its blocks is on. */
  checkedLists: z.array(z.string()),
  /** When its run last looked at the lists, by the store's clock; absent: it is not complete. */
  lookedMs: count.optional(),
  /** The lowest pages that a run has finished; absent: the backup is complete. */
  doneLeaves: count.optional(),
});

/** One snapshot of one volume. `doneLeaves`: a run is still at work on it. */
export type BackupRecord = z.infer<typeof backupSchema>;

/** A backup and the object that it is recorded in. */
export interface NamedBackup {
  readonly name: string;
  readonly record: BackupRecord;
}

export const backupsFolder = "archives/";
export const unfinishedFolder = "unfinished/";

/** `unique`: random bytes, because several volumes may be equal at the same point in time. */
export function backupName({ digest, snapshot }: BackupRecord, unique: Buffer): string {
  const taken = new Date(snapshot.takenMs).toISOString();
  return `${backupsFolder}${digest}/${taken}-${unique.toString("hex")}`;
}

/** When the snapshot was taken, from the name of a backup, in ms since 1970. */
export function takenMsInName(name: string): number {
  const taken = /\/([^/]*Z)-[0-9a-f]*$/.exec(name)?.[1] ?? "";
  return Date.parse(taken) || 0;
}

/** The digest in the name of a backup. */
export function digestInName(name: string): string {
  return name.slice(backupsFolder.length).split("/")[0]!;
}

export function unfinishedName(snapshotId: string, uuid: string): string {
  return `${unfinishedFolder}${snapshotId}-${uuid}`;
}

/** The stored object has the digest in the field `score`, which is Venti's word for it. */
const storedBackup = z.preprocess(
  (stored) => ({ ...Object(stored), digest: Object(stored).score }),
  backupSchema,
);

export function encodeBackup({ version, digest, ...rest }: BackupRecord): Buffer {
  return Buffer.from(`${JSON.stringify({ version, score: digest, ...rest }, null, 2)}\n`);
}

/** null: malformed, or the digest does not fit the rest. */
export function decodeBackup(bytes: Buffer): BackupRecord | null {
  const record = parsed(storedBackup, bytes);
  if (record === null) return null;
  const digest = digestOf(record.sizeBytes, topOf(record).hash).toString("hex");
  return record.digest === digest ? record : null;
}

export function topOf({ top }: Pick<BackupRecord, "top">): Entry {
  const hash = Buffer.from(top.hash, "hex");
  return hash.equals(zeroHash) ? zeroEntry : { hash, place: Buffer.from(top.place, "hex") };
}

/** null: no JSON of that shape. */
export function parsed<Schema extends z.ZodType>(
  schema: Schema,
  bytes: Buffer,
): z.output<Schema> | null {
  try {
    return schema.safeParse(JSON.parse(bytes.toString("utf8"))).data ?? null;
  } catch {
    return null;
  }
}
