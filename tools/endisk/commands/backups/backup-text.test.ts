import assert from "node:assert/strict";
import { test } from "node:test";
import type { BackupStatus } from "../../../../control/api/resources/backup-resources.ts";
import { timeOf } from "../../../../control/api/resources/fields.ts";
import { backupStatusText, backupsText, cancelledText, missingBackupsText } from "./backup-text.ts";

const wallMs = Date.UTC(2026, 11, 24, 12);
const hour = 3_600_000;
const gib = 1024 ** 3;

const backupStatus: BackupStatus = {
  volume: "disk0",
  repository: "offsite",
  lastGoodAt: timeOf(wallMs - 52 * 60_000),
  digest: "60".repeat(32),
};

test("backup status shows each backup's age, the progress of running ones, and errors", () => {
  const run = { doneBytes: gib, totalBytes: 4 * gib, bytesPerSecond: gib };
  const fault = "access denied; check the credentials";
  const text = backupStatusText(
    [
      { ...backupStatus, run },
      {
        ...backupStatus,
        volume: "mail",
        lastGoodAt: undefined,
        fault,
        faultSince: timeOf(wallMs - 2 * hour),
      },
      { ...backupStatus, volume: "web" },
    ],
    wallMs,
  );
  assert.deepEqual(text.split("\n"), [
    "volume  to       last good   now",
    "disk0   offsite  52 min ago  1GiB of 4GiB (25 %), 1GiB/s, about 3 s left",
    `mail    offsite  NEVER       FAILED for 2 h: ${fault}`,
    "web     offsite  52 min ago  -",
  ]);
});

test("ids are abbreviated, but stay long enough to tell the backups apart", () => {
  const backup = {
    repository: "offsite",
    volume: "disk0",
    volumeUuid: "01",
    sizeBytes: gib,
    takenAt: timeOf(wallMs),
    clusterId: "",
  };
  const ids = [`${"a".repeat(10)}b`, `${"a".repeat(10)}c`, "d"].map((one) => one.padEnd(64, "0"));
  const text = backupsText(ids.map((id) => ({ ...backup, id, digest: id })));
  const shown = text.split("\n").map((line) => line.split(" ")[0]);
  assert.deepEqual(shown, ["id", "aaaaaaaaaab", "aaaaaaaaaac", "d0000000000"]);
  assert.doesNotMatch(text, /\(01\)/);
  const namesakes = ["01", "02"].map((id) => ({ ...backup, id, digest: id, volumeUuid: id }));
  assert.match(backupsText(namesakes), /disk0 \(01\).*\n.*disk0 \(02\)/);
});

test("a list shows project, claim and labels, without a tenant's escape sequences", () => {
  const claim = { "kubernetes/namespace": "shop", "kubernetes/claim": "db", "csi/request": "1f" };
  const labels = { ...claim, tier: "\u001b[2Jgold" };
  const text = missingBackupsText([{ volume: "pvc-1", project: "k8s", labels, scheduledTo: [] }]);
  assert.match(text, /^pvc-1 +NONE +NONE +k8s +shop\/db +tier=.*gold$/m);
  assert.ok(!text.includes("\u001b"));
});

test("a cancel speaks only of its repository, also if that has no backup yet", () => {
  assert.equal(cancelledText("usb", [], wallMs), "no backup to usb is running now");
  assert.match(cancelledText("offsite", [backupStatus], wallMs), /disk0 +offsite/);
});
