import { z } from "zod";
import { digestOf, zeroHash } from "./digest.ts";
import { type Entry, placeBytes, zeroEntry } from "./page.ts";

/** The schemas of the JSON objects that a backup repository stores. */

const hex = (bytes: number) => z.string().regex(new RegExp(`^[0-9a-f]{${2 * bytes}}$`));
const count = z.int().min(0);

/** The schema of `repository.json`, which is never encrypted. */
export const repositoryFile = z.object({
  version: z.literal(1),
  id: hex(16),
  /** The public key that objects are encrypted for. Empty if they are not encrypted. */
  recipient: z.string(),
  madeMs: count,
});
export type RepositoryFile = z.infer<typeof repositoryFile>;

const backupSchema = z.object({
  version: z.literal(1),
  /** A hash over the backup's whole content (digest.ts). */
  digest: hex(32),
  sizeBytes: count,
  /** The root page of the hash tree. */
  top: z.object({ hash: hex(32), place: hex(placeBytes) }),
  volume: z.object({ name: z.string(), uuid: hex(16) }),
  clusterId: hex(16),
  /** True if a schedule made the backup, so that retention may delete it. */
  isScheduled: z.boolean(),
  snapshot: z.object({
    id: hex(16),
    name: z.string(),
    /** When the snapshot was taken, in ms since 1970. */
    takenMs: count.max(Date.UTC(10_000, 0) - 1),
    /** The number of volumes in the snapshot. Each gets its own backup. */
    volumeCount: count,
  }),
  /** The removal lists (data due for pruning) known to include none of this backup's blocks. */
  checkedLists: z.array(z.string()),
  /** When the backup run last read the removal lists (store's clock). Absent until it completes. */
  lookedMs: count.optional(),
  /** The resume point: how many leaf pages of the hash tree are done. Absent once complete. */
  doneLeaves: count.optional(),
});

/** Describes the backup of one snapshot of one volume. Unfinished if `doneLeaves` is set. */
export type BackupRecord = z.infer<typeof backupSchema>;

/** A backup's record and the name of the object that holds it. */
export interface NamedBackup {
  readonly name: string;
  readonly record: BackupRecord;
}

export const backupsFolder = "archives/";
export const unfinishedFolder = "unfinished/";

/** Builds a backup's object name. The random `unique` separates otherwise equal names. */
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

/** Returns null if the record is malformed or its digest does not match its size and root. */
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

/** Parses JSON. Returns null if it is invalid or does not match the schema. */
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
