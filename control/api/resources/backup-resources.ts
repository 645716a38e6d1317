import { z } from "zod";
import type { FoundBackup } from "../../../brick/backup/found-backup.ts";
import {
  about,
  brickNumber,
  bytes,
  knownTime,
  labels,
  problems,
  progressFields,
  time,
  timeOf,
} from "./fields.ts";
import { keepCounts, selector, timing } from "./snapshot-resources.ts";

export const repository = z
  .object({
    name: z.string(),
    address: about(z.string(), "a folder, s3://BUCKET/PREFIX, or servers:NAME"),
    encrypted: z.boolean(),
    confirmed: about(z.boolean(), "the key in its recovery file was typed in again"),
    bytesPerSecondMax: about(bytes.optional(), "the bandwidth limit of backups, if there is one"),
    storedBytes: about(bytes.optional(), "if asked for and known: what all its objects take"),
    brick: about(brickNumber.optional(), "the only brick that can reach it, if not all can"),
    problems,
  })
  .meta({ id: "Repository" });
export type Repository = z.infer<typeof repository>;

export const storeCheck = z
  .object({
    what: about(z.string(), "what was tested"),
    ok: z.boolean(),
    result: about(z.string(), "how fast it was, or what went wrong and what would help"),
  })
  .meta({ id: "StoreCheck" });
export type StoreCheck = z.infer<typeof storeCheck>;

export const backup = z
  .object({
    repository: z.string(),
    id: about(z.string(), "hex digits that no other backup has"),
    digest: about(
      z.string(),
      "64 hex digits, which prove its whole content; equal data have equal ones",
    ),
    volume: about(z.string(), "the name that the volume had then"),
    project: about(z.string().optional(), "the project that the volume was in then"),
    labels,
    volumeUuid: about(z.string(), "it tells apart volumes that had the same name"),
    sizeBytes: bytes,
    addedBytes: about(bytes.optional(), "what it added to the repository, compressed"),
    takenAt: about(time, "when its snapshot was taken"),
    volumeCount: about(z.int().optional(), "how many volumes that snapshot had, if several"),
    clusterId: about(z.string(), "the cluster that it came from"),
    lockedUntil: about(time.optional(), "it cannot be deleted before this time"),
    gone: about(
      z
        .object({ after: about(time.optional(), "the newest that is left; absent if none is") })
        .optional(),
      "from verify: it has vanished, with all backups of its volume after this time",
    ),
    problems,
  })
  .meta({ id: "Backup" });
export type Backup = z.infer<typeof backup>;

export function backupView(repository: string, found: FoundBackup): Backup {
  const { backup: id, digest, volume, sizeBytes, clusterId, takenMs, lockedUntilMs } = found;
  const counts = { addedBytes: found.addedBytes, volumeCount: found.volumeCount };
  const times = { takenAt: timeOf(takenMs), lockedUntil: knownTime(lockedUntilMs) };
  const owner = { volume, volumeUuid: found.uuid, project: found.project, labels: found.labels };
  return { repository, id, digest, ...owner, sizeBytes, ...counts, clusterId, ...times };
}

export const backupSchedule = z
  .object({
    selector,
    volumes: about(z.array(z.string()), "without a selector, they are backed up from one snapshot"),
    repository: z.string(),
    everySeconds: about(z.int(), "with a calendar, the longest time between two runs"),
    ...timing,
    keep: about(keepCounts, "retention: how many backups to keep"),
    problems,
  })
  .meta({ id: "BackupSchedule" });
export type BackupSchedule = z.infer<typeof backupSchedule>;

export const backupStatus = z
  .object({
    volume: z.string(),
    repository: z.string(),
    lastGoodAt: about(time.optional(), "when the snapshot of its newest backup was taken"),
    id: about(z.string().optional(), "the first digits of that backup's id"),
    digest: about(z.string().optional(), "the digest of that backup"),
    run: about(z.object(progressFields).optional(), "the progress of a running backup"),
    queued: about(z.literal(true).optional(), "a backup is due, and waits for its turn"),
    fault: about(z.string().optional(), "why the backup is stalled, and what would help"),
    faultSince: time.optional(),
    problems,
  })
  .meta({ id: "BackupStatus" });
export type BackupStatus = z.infer<typeof backupStatus>;

export const missingBackup = z
  .object({
    volume: z.string(),
    project: z.string().optional(),
    labels,
    lastGoodAt: about(time.optional(), "the time of its newest backup, if it has an old one"),
    scheduledTo: about(z.array(z.string()), "the repositories of the schedules that cover it"),
    waitsFor: about(z.string().optional(), "why such a schedule cannot back it up at present"),
  })
  .meta({ id: "MissingBackup" });
export type MissingBackup = z.infer<typeof missingBackup>;
