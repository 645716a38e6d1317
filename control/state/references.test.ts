import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { previewCommand } from "./committed-entry.ts";
import { BackupScene, digest, offsite } from "./testing/backup-scene.ts";
import { checkState } from "./testing/check-state.ts";
import { by, red } from "./testing/snapshot-scene.ts";
import { deletion, uuid } from "./testing/test-cluster.ts";

const forgetting = { type: "forgetRepository", id: offsite } as const;

test("checkState finds a dangling reference, whichever of its two tables has changed", () => {
  const scene = new BackupScene();
  scene.backup([red]);
  const { state } = scene;
  const breaches: [Partial<ClusterState>, RegExp][] = [
    [{ volumes: {} }, /a snapshot's volume is kept/],
    [{ repositories: {} }, /a repository of backedUp exists/],
    [{ backedUp: [{ ...state.backedUp[0]!, uuid: uuid(1) }] }, /a volume of backedUp exists/],
    [{ snapshots: [...state.snapshots, ...state.snapshots] }, /no snapshots share an id/],
    [{ attachments: { [uuid(1)]: { ...by, epoch: 0 } } }, /an attached volume is in use/],
  ];
  for (const [change, rule] of breaches) {
    assert.throws(() => checkState({ ...state, ...change }, state), rule);
  }
});

test("a restore is refused if its repository was forgotten while the backup was looked up", () => {
  const scene = new BackupScene();
  scene.ok(forgetting);
  const volume = {
    name: "old",
    uuid: uuid(9),
    sizeBytes: 2 ** 30,
    copies: 2,
    degradedWrites: true,
  };
  const restore = { repository: offsite, digest, backup: "monday" };
  assert.equal(scene.refused({ type: "createVolume", ...volume, restore }), "unknown");
});

test("the record of a failed backup ends with its volume, and with its repository", () => {
  for (const command of [deletion(red), forgetting]) {
    const scene = new BackupScene();
    const id = scene.beginRun([red]);
    scene.ok({ type: "noteBackupFault", id, fault: "data are lost" });
    scene.ok({ type: "endBackup", id, backups: [], sentBytes: 0 });
    assert.equal(scene.state.backupsGivenUp?.length, 1);
    scene.ok(command);
    assert.deepEqual(scene.state.backupsGivenUp, []);
  }
});

test("attach tokens end with their project, so a later one of that name inherits none", () => {
  const scene = new BackupScene();
  for (const name of ["lab", "shop"]) scene.ok({ type: "createProject", name });
  scene.ok({ type: "moveVolume", name: "red", project: "lab" });
  scene.ok({ type: "addAttachToken", id: "a".repeat(16), uuid: red, lifeMs: 60_000 });
  scene.ok({ type: "moveVolume", name: "red", project: "shop" });
  scene.ok({ type: "deleteProject", name: "lab" });
  assert.deepEqual(scene.state.attachTokens, {});
});

test("a command that would destroy a locked snapshot fails, even if its own checks miss that", () => {
  const scene = new BackupScene();
  scene.take("monday", [red]);
  scene.ok(deletion(red, 1000));
  const snapshots = [{ ...scene.state.snapshots[0]!, lockedUntilMs: 1e9 }];
  const command = { type: "destroyVolume", uuid: red, why: "asked" } as const;
  const result = previewCommand({ ...scene.state, snapshots }, command);
  assert.match(result.ok ? "" : result.fault.message, /a locked snapshot stays/);
});
