import { z } from "zod";
import { blake3 } from "../blake3.ts";
import { type FormatName, formatVersions } from "../format-versions.ts";
import { json } from "../rpc/message.ts";
import { digestOf, zeroHash } from "./digest.ts";
import { type Entry, placeBytes, zeroEntry } from "./page.ts";
import { requireKnownVersion } from "./store/backup-store.ts";

/** The schemas of the JSON objects that a backup repository stores. */

const hex = (bytes: number) => z.string().regex(new RegExp(`^[0-9a-f]{${2 * bytes}}$`));
const count = z.int().min(0);

/** A volume's copies and code, if they survive more than the two copies that a restore assumes. */
export const protection = z.object({
  copies: z.literal([3, 4]),
  dataFragments: z.literal([2, 4]).optional(),
});
export type Protection = z.infer<typeof protection>;

const backupSchema = z.object({
  version: z.literal(formatVersions["backup record"]),
  /** A hash over the backup's whole content (digest.ts). */
  digest: hex(32),
  sizeBytes: count,
  /** The root page of the hash tree. */
  top: z.object({ hash: hex(32), place: hex(placeBytes) }),
  /** The volume as it was described when its data were sent. */
  volume: z.object({
    name: z.string(),
    uuid: hex(16),
    project: z.string().optional(),
    labels: z.record(z.string(), z.string()).optional(),
    protection: protection.optional(),
  }),
  clusterId: hex(16),
  /** True if a schedule made the backup, so that retention may delete it. */
  isScheduled: z.boolean(),
  /** That schedule's id, if it has a selector. No other schedule expires the backup. */
  schedule: hex(16).optional(),
  /** Numbers the volume's backups. Retention uses this order, since a clock may be wrong. */
  sequence: count,
  snapshot: z.object({
    id: hex(16),
    name: z.string(),
    /** When the snapshot was taken, in ms since 1970. */
    takenMs: count.max(Date.UTC(10_000, 0) - 1),
    /** The cluster's time then, by which the backup ages. */
    clusterMs: count.optional(),
    /** The number of volumes in the snapshot. Each gets its own backup. */
    volumeCount: count,
  }),
  /** What its run has uploaded, compressed. Absent in the backups of older builds. */
  addedBytes: count.optional(),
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

/** A backup in a listing. Its record is null if it is damaged. */
export interface ListedBackup {
  readonly name: string;
  readonly record: BackupRecord | null;
  /** The record is null only because another build has written it. */
  readonly isUnknownVersion?: true;
}

export const backupsFolder = "backups/";
export const locksFolder = "locks/";
export const unfinishedFolder = "unfinished/";

/**
 * The start of the ids of all backups of this snapshot and volume. Random bytes complete an id,
 * because a run that was taken over by another brick may publish a second backup.
 */
export function backupIdStart(snapshotId: string, uuid: string): string {
  return blake3(Buffer.from(snapshotId + uuid)).toString("hex", 0, 12);
}

/** A backup's id, which has 32 hex digits, from its object name. */
export function backupIdOf(name: string): string {
  return name.slice(backupsFolder.length);
}

export function unfinishedName(snapshotId: string, uuid: string): string {
  return `${unfinishedFolder}${snapshotId}-${uuid}`;
}

export function encodeBackup(record: BackupRecord): Buffer {
  return Buffer.from(`${JSON.stringify(record, null, 2)}\n`);
}

/** Returns null if the record is malformed or its digest does not match its size and root. */
export function decodeBackup(bytes: Buffer): BackupRecord | null {
  const record = parsed("backup record", backupSchema, bytes);
  if (record === null) return null;
  const digest = digestOf(record.sizeBytes, topOf(record).hash).toString("hex");
  return record.digest === digest ? record : null;
}

export function topOf({ top }: Pick<BackupRecord, "top">): Entry {
  const hash = Buffer.from(top.hash, "hex");
  return hash.equals(zeroHash) ? zeroEntry : { hash, place: Buffer.from(top.place, "hex") };
}

/** Parses authentic JSON. Null if it is malformed; throws a StoreError for an unknown version. */
export function parsed<Value>(format: FormatName, schema: z.ZodType<Value>, bytes: Buffer) {
  const value = json(z.unknown()).decode(bytes);
  requireKnownVersion(format, value);
  return schema.safeParse(value).data ?? null;
}
