import assert from "node:assert/strict";
import { test } from "node:test";
import { noHealth } from "../bricks/brick-commands.ts";
import { said } from "../testing/said.ts";
import { by, green, red, SnapshotScene } from "../testing/snapshot-scene.ts";
import { deletion, uuid } from "../testing/test-cluster.ts";

const day = 24 * 3_600_000;

test("manual snapshot actions are logged, and a rollback's event lists its undo snapshot", () => {
  const cluster = new SnapshotScene();
  const id = uuid(1);
  cluster.ok({ type: "beginSnapshot", id, name: "monday", uuids: [red, green], by });
  assert.deepEqual(said(cluster, { type: "endSnapshot", id, ok: true }), [
    "snapshot_taken/info: snapshot monday taken of volumes green, red",
  ]);
  const untilMs = cluster.state.wallTimeMs + 2 * day;
  assert.deepEqual(said(cluster, { type: "lockSnapshot", id, untilMs }), [
    "snapshot_locked/info: snapshot monday cannot be deleted for 2 d",
  ]);
  const to = cluster.pointOf(id, red);
  const clone = { type: "cloneVolume", uuid: uuid(3), name: "copy", readOnly: false } as const;
  assert.deepEqual(said(cluster, { ...clone, from: { uuid: red, ...to } }), [
    "volume_created/info: volume copy created as a clone of volume red: 1GiB in 2 copies",
  ]);
  assert.deepEqual(said(cluster, { type: "rollbackVolume", uuid: red, to, undo: id }), [
    "volume_rolled_back/warning: volume red rolled back; snapshot monday holds its previous content",
  ]);
  const friday = cluster.take("friday", [green]);
  assert.deepEqual(said(cluster, { type: "deleteSnapshots", ids: [friday], why: "asked" }), [
    "snapshots_deleted/info: 1 snapshot deleted: friday",
  ]);
  cluster.wait(3 * day);
  assert.deepEqual(said(cluster, deletion(green, day)), [
    "volume_deleted/info: volume green deleted with 1 snapshot; it can be restored for 1 d",
  ]);
});

test("schedules and journals log changed settings and lack of space, but no routine work", () => {
  const cluster = new SnapshotScene();
  const schedule = { type: "setSchedule", uuids: [green, red] } as const;
  assert.deepEqual(said(cluster, { ...schedule, keep: { hourly: 48, daily: 14 } }), [
    "schedule_changed/info: volumes green, red have a snapshot schedule: hourly=48,daily=14",
  ]);
  const id = cluster.begin("auto-1", [red, green], "scheduled");
  assert.deepEqual(said(cluster, { type: "endSnapshot", id, ok: true }), []);
  assert.deepEqual(said(cluster, { type: "deleteSnapshots", ids: [id], why: "expired" }), []);
  const journal = { windowMs: 2 * day, everyMs: 10_000 };
  assert.deepEqual(said(cluster, { type: "setJournal", uuid: red, journal }), [
    "journal_changed/info: volume red has a journal of 2 d",
  ]);
  for (let at = 0; at < 3; at += 1) {
    cluster.wait(day / 2);
    cluster.take("", [red], "recoveryPoint");
  }
  const space = { capacityBytes: 100, usedBytes: 99, full: false, health: noHealth };
  for (const number of [1, 2, 3]) cluster.ok({ type: "brickSpace", number, ...space });
  const beforeMs = cluster.state.clusterTimeMs;
  assert.deepEqual(said(cluster, { type: "trimJournals", uuids: [red], beforeMs }), [
    "journals_shortened/warning: 1 journal shortened, because the bricks are nearly full",
  ]);
  assert.deepEqual(said(cluster, { type: "setJournal", uuid: red, journal: null }), [
    "journal_changed/info: volume red has no journal any more, and its recovery points are gone",
    "protection_ended/warning: volume red no longer has a journal",
  ]);
});
