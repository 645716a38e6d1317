import assert from "node:assert/strict";
import { test } from "node:test";
import type { NamedBackup } from "../../brick/backup/backup-record.ts";
import type { FoundBackup } from "../../brick/backup/found-backup.ts";
import { isForked } from "../../brick/backup/series.ts";
import { BackupScene, digest, offsite } from "../state/testing/backup-scene.ts";
import { red } from "../state/testing/snapshot-scene.ts";
import { goneCommand } from "./missing-backups.ts";

/** Backups such as "a1 b2": the snapshot, and the sequence number, which is also the date. */
function backups(text: string): NamedBackup[] {
  return text.split(" ").map(([id, digit]) => {
    const sequence = Number(digit);
    return { record: { sequence, snapshot: { id, takenMs: sequence } } } as NamedBackup;
  });
}

test("history has forked if there is a backup that the cluster cannot have made", () => {
  const known = { firstSequence: 0, newest: { snapshot: "b", takenMs: 2 }, unrecorded: ["x"] };
  const cases = [
    ["a1 b2", known, false],
    ["a1 b2 b3", known, false],
    ["a1 b2 x3", known, false],
    ["a1", known, false],
    ["a1 b2 c3", known, true],
    ["a1 b2 c2", known, true],
    ["a1 c1 b2", known, true],
    ["a1 c1 b2", { ...known, firstSequence: 2 }, false],
    ["c3 d4", known, true],
    ["a1", { ...known, newest: undefined }, true],
  ] as const;
  for (const [text, series, expected] of cases) {
    assert.equal(isForked(backups(text), series), expected, text);
  }
});

test("a cluster remembers its fork and its abandoned runs, and adopts no later backup", () => {
  const scene = new BackupScene();
  const end = (made: { uuid: string; digest: string; firstSequence?: number }[]) => {
    const id = scene.beginRun([red]);
    const snapshot = scene.takeSnapshotOf(id);
    scene.ok({ type: "endBackup", id, backups: made, sentBytes: 0 });
    return snapshot;
  };
  const snapshot = end([{ uuid: red, digest, firstSequence: 7 }]);
  const cancelled = end([]);
  assert.deepEqual(scene.state.repositories.offsite!.abandoned, [cancelled]);
  end([{ uuid: red, digest }]);
  const { clusterId, wallTimeMs } = scene.state;
  const left = [
    { uuid: red, clusterId, digest, snapshot: offsite, takenMs: wallTimeMs + 1 },
    { uuid: red, clusterId, digest, snapshot, takenMs: wallTimeMs - 1 },
  ] as FoundBackup[];
  scene.ok(goneCommand(scene.state, scene.state.backedUp[0]!, left));
  assert.partialDeepStrictEqual(scene.state.backedUp, [{ snapshot, fork: { firstSequence: 7 } }]);
});
