import assert from "node:assert/strict";
import { test } from "node:test";
import type { BackupSummary } from "../../../control/api/backup-api.ts";
import { runOf } from "./wait-for-backup.ts";

const progress = { doneBytes: 1, totalBytes: 2, bytesPerSecond: 1, leftMs: 1000 };

function backup(volume: string, lastGoodMs: number, isRunning = false): BackupSummary {
  return {
    volume,
    repository: "offsite",
    lastGoodMs,
    score: lastGoodMs === 0 ? "" : "60".repeat(32),
    progress: isRunning ? progress : null,
    fault: "",
    faultSinceMs: 0,
  };
}

test("a run is over when nothing goes on, and has made what is newer than before", () => {
  const before = [backup("a", 5)];
  const going = [backup("a", 5, true), backup("b", 0, true)];
  assert.deepEqual(runOf(before, going, ["a", "b"]), { isOver: false, at: going[0] });
  const done = [backup("a", 9), backup("b", 9)];
  assert.deepEqual(runOf(before, done, ["a", "b"]), { isOver: true, made: done, lacking: [] });
});

test("a run that was given up has made nothing, also if there is an older archive", () => {
  const before = [backup("a", 5)];
  const after = runOf(before, before, ["a", "b"]);
  assert.deepEqual(after, { isOver: true, made: [], lacking: ["a", "b"] });
});
