import type {
  Backup,
  BackupSchedule,
  BackupStatus,
  Repository,
} from "../../api/resources/backup-resources.ts";
import { sampleNowMs } from "./sample-cluster.ts";

/** Sample backups: recent, running and stalled ones, and a volume without any. */

const gib = 1024 ** 3;
const timeBefore = (minutes: number) => new Date(sampleNowMs - minutes * 60_000).toISOString();
const digestOf = (number: number) => number.toString(16).padStart(2, "0").repeat(32);

export const sampleRepositories: readonly Repository[] = [
  {
    name: "offsite",
    address: "s3://example-backup/end",
    encrypted: true,
    confirmed: true,
    bytesPerSecondMax: 20e6,
  },
  { name: "usb", address: "/mnt/usb/end", encrypted: true, confirmed: false, brick: 2 },
];

const backupStatusOf = (
  volume: string,
  minutes: number,
  more: Partial<BackupStatus> = {},
): BackupStatus => ({
  volume,
  repository: "offsite",
  lastGoodAt: timeBefore(minutes),
  digest: digestOf(minutes % 251),
  ...more,
});

export const sampleBackupStatuses: readonly BackupStatus[] = [
  backupStatusOf("media", 412),
  backupStatusOf("postgres-main", 52, {
    run: { doneBytes: 3 * gib, totalBytes: 7 * gib, bytesPerSecond: 20e6, leftSeconds: 236 },
  }),
  backupStatusOf("vm-store", 4400, {
    fault: "access denied by s3://example-backup/end: check its credentials",
    faultSince: timeBefore(2900),
  }),
  backupStatusOf("web-projects", 52),
  backupStatusOf("win-profiles", 52),
];

export const sampleBackupSchedules: readonly BackupSchedule[] = [
  {
    volumes: ["postgres-main", "web-projects", "win-profiles"],
    repository: "offsite",
    everySeconds: 3600,
    nextRunAt: timeBefore(-8),
    keep: { hourly: 24, daily: 7, weekly: 5 },
  },
  {
    selector: { label: "backup=daily" },
    volumes: ["media", "vm-store"],
    repository: "offsite",
    everySeconds: 86_400,
    calendar: "daily at 02:00",
    timeZone: "UTC",
    nextRunAt: `${timeBefore(-24 * 60).slice(0, 10)}T02:00:00.000Z`,
    keep: { daily: 7, weekly: 5, monthly: 12 },
  },
];

export const sampleBackups: readonly Backup[] = [52, 112, 172, 1500, 2940].map(
  (minutes, at): Backup => ({
    repository: "offsite",
    id: digestOf(at + 11).slice(0, 32),
    digest: digestOf(at + 1),
    volume: "postgres-main",
    volumeUuid: digestOf(21).slice(0, 32),
    sizeBytes: 2048 * gib,
    takenAt: timeBefore(minutes),
    clusterId: "5f0c9a527a3e4c1e9b1d000000000000",
    ...(at === 3 && { labels: { "csi/name": "pvc-1", "csi/note": "kept" } }),
    ...(at === 4 && { lockedUntil: timeBefore(-90_000) }),
  }),
);
