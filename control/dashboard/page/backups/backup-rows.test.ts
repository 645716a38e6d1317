import assert from "node:assert/strict";
import { test } from "node:test";
import type { BackupSchedule, BackupStatus } from "../../../api/resources/backup-resources.ts";
import { backupHeadline, backupRows } from "./backup-rows.ts";

const now = new Date("2026-12-24T12:00:00Z");
const hoursAgo = (hours: number) => new Date(now.getTime() - hours * 3_600_000).toISOString();

const backupStatusOf = (volume: string, more: Partial<BackupStatus>): BackupStatus => ({
  volume,
  repository: "offsite",
  ...more,
});
const daily: BackupSchedule = {
  volumes: ["db", "web"],
  repository: "offsite",
  everySeconds: 86_400,
  keep: { daily: 7 },
};

const oldOnes = (backupStatuses: BackupStatus[]) =>
  backupRows(["db", "media"], backupStatuses, [daily], now)
    .filter(({ isOld }) => isOld)
    .map(({ volume }) => volume);

test("a backup is overdue after two schedule periods, or after a week if unscheduled", () => {
  assert.deepEqual(oldOnes([backupStatusOf("db", { lastGoodAt: hoursAgo(47) })]), []);
  assert.deepEqual(oldOnes([backupStatusOf("db", { lastGoodAt: hoursAgo(49) })]), ["db"]);
  assert.deepEqual(oldOnes([backupStatusOf("media", { lastGoodAt: hoursAgo(160) })]), []);
  assert.deepEqual(oldOnes([backupStatusOf("media", { lastGoodAt: hoursAgo(170) })]), ["media"]);
});

test("a volume without a good backup is overdue, unless its first backup is running", () => {
  const run = { doneBytes: 1, totalBytes: 2, bytesPerSecond: 1 };
  assert.deepEqual(oldOnes([backupStatusOf("db", {})]), ["db"]);
  assert.deepEqual(oldOnes([backupStatusOf("db", { run })]), []);
});

test("the headline reports the worst state of any volume's backups", () => {
  const titleOf = (backupStatuses: BackupStatus[]) =>
    backupHeadline(backupRows(["db", "media"], backupStatuses, [daily], now)).title;
  const fresh = { lastGoodAt: hoursAgo(1) };
  const media = backupStatusOf("media", fresh);
  assert.equal(titleOf([backupStatusOf("db", fresh), media]), "Every volume has a fresh backup");
  assert.equal(titleOf([media]), "1 volume has no backup");
  const old = backupStatusOf("db", { lastGoodAt: hoursAgo(60) });
  assert.equal(titleOf([old]), "The last backup of 1 volume is old");
  const failing = { ...media, fault: "access denied" };
  assert.equal(titleOf([old, failing]), "The backup of 1 volume is stalled");
});

test("a volume that waits for its first backup counts as having none", () => {
  const schedule = { ...daily, selector: {}, volumes: ["new"] };
  const status = { volume: "new", repository: daily.repository };
  const rows = backupRows(["new"], [status], [schedule], now);
  assert.equal(backupHeadline(rows).title, "1 volume has no backup");
});
