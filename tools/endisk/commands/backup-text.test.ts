import assert from "node:assert/strict";
import { test } from "node:test";
import type { BackupStatusSummary } from "../../../control/api/backup-api.ts";
import { backupStatusText, backupsText } from "./backup-text.ts";

const wallMs = Date.UTC(2026, 11, 24, 12);
const hour = 3_600_000;
const gib = 1024 ** 3;

const backupStatus: BackupStatusSummary = {
  volume: "disk0",
  repository: "offsite",
  lastGoodMs: wallMs - 52 * 60_000,
  digest: "60".repeat(32),
  progress: null,
  fault: "",
  faultSinceMs: 0,
};

test("the status says how old each backup is, how far a run is, and what is wrong", () => {
  const progress = { doneBytes: gib, totalBytes: 4 * gib, bytesPerSecond: gib, leftMs: 3000 };
  const fault = "access denied; check the credentials";
  const text = backupStatusText(
    [
      { ...backupStatus, progress },
      { ...backupStatus, volume: "mail", lastGoodMs: 0, fault, faultSinceMs: wallMs - 2 * hour },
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

test("digests are as short as they can be without naming two backups", () => {
  const backup = {
    repository: "offsite",
    volume: "disk0",
    sizeBytes: gib,
    takenMs: wallMs,
    clusterId: "",
    lockedUntilMs: 0,
  };
  const digests = [`${"a".repeat(10)}b`, `${"a".repeat(10)}c`, "d"].map((one) =>
    one.padEnd(64, "0"),
  );
  const text = backupsText(digests.map((digest) => ({ ...backup, digest })));
  const shown = text.split("\n").map((line) => line.split(" ")[0]);
  assert.deepEqual(shown, ["digest", "aaaaaaaaaab", "aaaaaaaaaac", "d0000000000"]);
});
