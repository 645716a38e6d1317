import assert from "node:assert/strict";
import { test } from "node:test";
import type { BackupStatus } from "../../../control/api/resources/backup-resources.ts";
import { knownTime } from "../../../control/api/resources/fields.ts";
import { runOf } from "./wait-for-backup.ts";

function backupStatus(volume: string, lastGoodMs: number, isRunning = false): BackupStatus {
  const run = isRunning ? { doneBytes: 1, totalBytes: 2 } : undefined;
  return { volume, repository: "offsite", lastGoodAt: knownTime(lastGoodMs), run };
}

test("a run is over when nothing goes on, and has made what is newer than before", () => {
  const before = [backupStatus("a", 5)];
  const going = [backupStatus("a", 5, true), backupStatus("b", 0, true)];
  assert.deepEqual(runOf(before, going, ["a", "b"]), { isOver: false, at: going[0] });
  const done = [backupStatus("a", 9), backupStatus("b", 9)];
  assert.deepEqual(runOf(before, done, ["a", "b"]), { isOver: true, made: done, lacking: [] });
});

test("a run that was given up has made nothing, also if there is an older backup", () => {
  const before = [backupStatus("a", 5)];
  const after = runOf(before, before, ["a", "b"]);
  assert.deepEqual(after, { isOver: true, made: [], lacking: ["a", "b"] });
});
