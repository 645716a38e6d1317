import assert from "node:assert/strict";
import { test } from "node:test";
import { BackupScene, digest, offsite } from "../testing/backup-scene.ts";
import { said } from "../testing/said.ts";
import { green, red } from "../testing/snapshot-scene.ts";

const endOf = (id: string, ...uuids: string[]) =>
  ({
    type: "endBackup",
    id,
    backups: uuids.map((uuid) => ({ uuid, digest })),
    sentBytes: 1.25 * 2 ** 30,
  }) as const;

test("changes to a repository and its schedules are logged", () => {
  const cluster = new BackupScene();
  const rule = { everyMs: 3_600_000, keep: { hourly: 24, daily: 7 } };
  const schedule = { type: "setBackupSchedule", uuids: [red], repository: offsite } as const;
  assert.deepEqual(said(cluster, { ...schedule, rule }), [
    "backup_schedule_changed/info: volume red to offsite: backed up every 1 h, keeping hourly=24,daily=7",
  ]);
  assert.deepEqual(said(cluster, { ...schedule, rule: null }), [
    "backup_schedule_changed/info: volume red to offsite: no longer backed up on a schedule",
    "protection_ended/warning: volume red no longer has scheduled backups in repository offsite",
  ]);
  const reach = { endpoint: "", region: "", rateBytes: 2 ** 20, brick: 0, sealed: "bmV3" };
  assert.deepEqual(
    said(cluster, { type: "changeRepository", id: offsite, address: "/new", ...reach }),
    [
      "repository_changed/info: repository offsite has new credentials or another address, and 1MiB/s at most",
    ],
  );
  assert.deepEqual(said(cluster, { type: "confirmRepository", id: offsite }), [
    "repository_confirmed/info: the recovery key of repository offsite was confirmed",
  ]);
  assert.deepEqual(said(cluster, { type: "forgetRepository", id: offsite }), [
    "repository_forgotten/info: the cluster has forgotten repository offsite; its backups are kept",
  ]);
});

test("damaged backups are logged only when their number rises", () => {
  const cluster = new BackupScene();
  const note = (damagedCount: number) =>
    said(cluster, { type: "noteRepository", id: offsite, damagedCount });
  assert.deepEqual(note(0), []);
  assert.deepEqual(note(2), [
    "backups_damaged/warning: 2 backups in repository offsite found damaged",
  ]);
  assert.deepEqual([...note(2), ...note(0)], []);
});

test("a manual backup is logged when it completes", () => {
  const cluster = new BackupScene();
  const run = cluster.beginRun([red, green]);
  cluster.takeSnapshotOf(run);
  assert.deepEqual(said(cluster, endOf(run, red, green)), [
    "backup_done/info: backup of volumes green, red to offsite is complete: 1.25GiB sent",
  ]);
});

test("routine scheduled backups log nothing, and a stuck run is logged once", () => {
  const cluster = new BackupScene();
  const begin = () => {
    const run = cluster.beginRun([red], { scheduled: true });
    cluster.takeSnapshotOf(run);
    return run;
  };
  assert.equal(said(cluster, endOf(begin(), red)).length, 1, "the first one is news");
  assert.deepEqual(said(cluster, endOf(begin(), red)), []);
  const id = begin();
  const note = (fault: string) => said(cluster, { type: "noteBackupFault", id, fault });
  assert.deepEqual(note("access denied"), [
    "backup_stuck/warning: backup of volume red to offsite is stuck: access denied",
  ]);
  assert.deepEqual(note("the store is full"), []);
  assert.deepEqual(note(""), ["backup_resumed/info: backup of volume red to offsite has resumed"]);
  note("access denied");
  assert.equal(said(cluster, endOf(id, red)).length, 1, "all is well again");
  assert.deepEqual(said(cluster, endOf(begin())), [
    "backup_given_up/warning: backup of volume red to offsite was abandoned",
  ]);
  assert.deepEqual(said(cluster, { ...endOf(begin()), isCancelled: true }), [
    "backup_given_up/info: backup of volume red to offsite was cancelled",
  ]);
});
