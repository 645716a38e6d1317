import assert from "node:assert/strict";
import { test } from "node:test";
import type { KeepRule } from "../../../brick/cluster/records/keep-rule.ts";
import { BackupScene, digest, offsite } from "../testing/backup-scene.ts";
import { said } from "../testing/said.ts";
import { red } from "../testing/snapshot-scene.ts";
import { uuid } from "../testing/test-cluster.ts";
import { selectorId } from "./selector-commands.ts";

const everyMs = 3_600_000;
const backup = { repository: offsite, everyMs };
const named = (keep: KeepRule | null) =>
  ({
    type: "setBackupSchedule",
    uuids: [red],
    repository: offsite,
    rule: keep && { everyMs, keep },
  }) as const;
const selecting = (keep: KeepRule | null) =>
  ({ type: "setSelectorSchedule", selector: {}, keep, backup }) as const;

for (const [kind, set, other] of [
  ["names", named, selecting],
  ["selects", selecting, named],
] as const) {
  test(`a schedule that ${kind} volumes and is set again warns of the backups that it made`, () => {
    const scene = new BackupScene();
    const warnings = (command: ReturnType<typeof set | typeof other>) =>
      said(scene, command).filter((event) => event.startsWith("retention_shortened"));
    scene.backup([red]);
    assert.deepEqual(warnings(set({ monthly: 60 })), []);
    const schedule = set === selecting ? selectorId({}) : undefined;
    if (schedule) scene.ok({ type: "queueVolumes", id: schedule, repository: offsite, begunMs: 0 });
    scene.backup([red], { scheduled: true, schedule });
    scene.ok(set(null));
    // Neither a later backup, nor its deletion, lets the cluster forget the scheduled ones.
    const snapshot = scene.backup([red]);
    const older = { snapshot: uuid(9), digest, takenMs: 1 };
    scene.ok({ type: "noteBackupGone", repository: offsite, uuid: red, snapshot, older });
    assert.deepEqual(warnings(other({ daily: 1 })), []);
    assert.match(warnings(set({ daily: 7 })).join(), /made earlier .* daily=7 does not keep/);
  });
}
