import { z } from "zod";
import type { Progress } from "../../../brick/metrics/progress.ts";
import type {
  BackupSchedule,
  BackupStatusSummary,
  BackupSummary,
  RepositorySummary,
} from "../backup-api.ts";
import { keepCounts, keepCountsOf } from "./snapshot-resources.ts";
import { timeOf } from "./time-text.ts";

/** Repositories and backups as the HTTP API shows them. */

const time = z.iso.datetime();
const bytes = z.int().min(0);
const about = <Schema extends z.ZodType>(schema: Schema, description: string) =>
  schema.meta({ description });

export const repository = z
  .object({
    name: z.string(),
    address: about(z.string(), "a folder, or s3://BUCKET/PREFIX"),
    encrypted: z.boolean(),
    confirmed: about(z.boolean(), "the key on its recovery file was typed in again"),
    bytesPerSecondMax: about(bytes.optional(), "the most that backing up sends; absent: no limit"),
    brick: about(z.int().optional(), "the only brick that can reach it; absent: every brick can"),
  })
  .meta({ id: "Repository" });
export type Repository = z.infer<typeof repository>;

export const storeCheck = z
  .object({
    what: about(z.string(), "what was tried"),
    ok: z.boolean(),
    result: about(z.string(), "how quick it was, or what went wrong and what would help"),
  })
  .meta({ id: "StoreCheck" });
export type StoreCheck = z.infer<typeof storeCheck>;

export const backup = z
  .object({
    repository: z.string(),
    digest: about(z.string(), "64 hex digits, which prove its whole content"),
    volume: about(z.string(), "the name that the volume had then"),
    sizeBytes: bytes,
    takenAt: about(time, "the moment that it shows"),
    clusterId: about(z.string(), "the cluster that it came from"),
    lockedUntil: about(time.optional(), "nobody can delete it before"),
  })
  .meta({ id: "Backup" });
export type Backup = z.infer<typeof backup>;

export const backupSchedule = z
  .object({
    volumes: about(z.array(z.string()), "their backups show the same moment"),
    repository: z.string(),
    everySeconds: z.int(),
    keep: about(keepCounts, "how many backups to keep"),
  })
  .meta({ id: "BackupSchedule" });
export type BackupScheduleView = z.infer<typeof backupSchedule>;

/** How far a run is. */
const run = z.object({
  doneBytes: bytes,
  totalBytes: about(bytes, "as far as it is known; 0: not known yet"),
  bytesPerSecond: z.number().min(0),
  leftSeconds: z.number().min(0).optional(),
});

export const backupStatus = z
  .object({
    volume: z.string(),
    repository: z.string(),
    lastGoodAt: about(time.optional(), "the moment that its newest whole backup shows"),
    digest: about(z.string().optional(), "the digest of that backup"),
    run: about(run.optional(), "how far the backup is that is being made now"),
    fault: about(z.string().optional(), "why that cannot go on, and what would help"),
    faultSince: time.optional(),
  })
  .meta({ id: "Backup" });
export type BackupStatus = z.infer<typeof backupStatus>;

export function repositoryOf(summary: RepositorySummary): Repository {
  const { name, address, encrypted, confirmed, rateBytes, brick } = summary;
  return {
    name,
    address,
    encrypted,
    confirmed,
    ...(rateBytes > 0 && { bytesPerSecondMax: rateBytes }),
    ...(brick > 0 && { brick }),
  };
}

export function backupOf(summary: BackupSummary): Backup {
  const { takenMs, lockedUntilMs, ...same } = summary;
  return {
    ...same,
    takenAt: timeOf(takenMs),
    ...(lockedUntilMs > 0 && { lockedUntil: timeOf(lockedUntilMs) }),
  };
}

export function backupScheduleOf(schedule: BackupSchedule): BackupScheduleView {
  const { volumes, repository: name, everyMs, keep } = schedule;
  return { volumes, repository: name, everySeconds: everyMs / 1000, keep: keepCountsOf(keep) };
}

export function backupStatusOf(summary: BackupStatusSummary): BackupStatus {
  const { volume, repository: name, lastGoodMs, digest, progress, fault, faultSinceMs } = summary;
  return {
    volume,
    repository: name,
    ...(lastGoodMs > 0 && { lastGoodAt: timeOf(lastGoodMs), digest }),
    ...(progress !== null && { run: runOf(progress) }),
    ...(fault !== "" && { fault }),
    ...(faultSinceMs > 0 && { faultSince: timeOf(faultSinceMs) }),
  };
}

function runOf({ doneBytes, totalBytes, bytesPerSecond, leftMs }: Progress): BackupStatus["run"] {
  return {
    doneBytes,
    totalBytes,
    bytesPerSecond,
    ...(leftMs > 0 && { leftSeconds: leftMs / 1000 }),
  };
}
