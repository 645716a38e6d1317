import assert from "node:assert/strict";
import { test } from "node:test";
import type { BackupStatus } from "../../../../control/api/resources/backup-resources.ts";
import { knownTime } from "../../../../control/api/resources/fields.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { beginInTurn, requireSameNames, runOf } from "./wait-for-backup.ts";

function backupStatus(volume: string, lastGoodMs: number, isRunning = false): BackupStatus {
  const run = isRunning ? { doneBytes: 1, totalBytes: 2 } : undefined;
  return { volume, repository: "offsite", lastGoodAt: knownTime(lastGoodMs), run };
}

test("waiting ends once no backup is running, and reports the newly made backups", () => {
  const before = [backupStatus("a", 5)];
  const going = [backupStatus("a", 5, true), backupStatus("b", 0, true)];
  assert.deepEqual(runOf(before, going, ["a", "b"]), { isOver: false, at: going[0] });
  const done = [backupStatus("a", 9), backupStatus("b", 9)];
  assert.deepEqual(runOf(before, done, ["a", "b"]), { isOver: true, made: done, lacking: [] });
});

test("an aborted backup is reported as missing, even if the volume has an older one", () => {
  const before = [backupStatus("a", 5)];
  const after = runOf(before, before, ["a", "b"]);
  assert.deepEqual(after, { isOver: true, made: [], lacking: ["a", "b"] });
});

test("a volume that was renamed or deleted meanwhile is not judged by its old name", async () => {
  const lookUp = async (name: string) => {
    if (name === "gone") throw new CommandError(exitCode.notFound, "there is no such volume");
    return { name, uuid: "1" };
  };
  const check = (name: string, uuid: string) => requireSameNames([{ name, uuid }], lookUp);
  await check("a", "1");
  await assert.rejects(check("gone", "1"), /volume gone was renamed or/);
  await assert.rejects(check("taken", "2"), /volume taken was renamed or/);
});

test("a backup waits for one that a schedule has begun, but not for ever", async () => {
  const [idle, running, done] = [
    backupStatus("a", 5),
    backupStatus("a", 5, true),
    backupStatus("a", 9),
  ];
  /** The cluster answers with these statuses in turn, and accepts a backup only after `done`. */
  const begin = (...statuses: BackupStatus[]) => {
    let status: BackupStatus;
    const readStatus = async () => {
      status = statuses.shift()!;
      return [status];
    };
    return beginInTurn(readStatus, async () => {
      if (status !== done) throw new CommandError(exitCode.conflict, "refused");
    });
  };
  const endless = assert.rejects(begin(running, backupStatus("a", 9, true)), /refused/);
  const afterWaiting = await Promise.all([begin(running, done), begin(idle, running, done)]);
  await endless;
  assert.deepEqual(afterWaiting, [[done], [done]]);
  await assert.rejects(begin({ ...running, fault: "the store is full" }), /refused/);
  await assert.rejects(begin(idle, idle), /refused/);
});
