import assert from "node:assert/strict";
import { test } from "node:test";
import { ArchiveScene, offsite, score } from "./testing/backup-scene.ts";
import { said } from "./testing/said.ts";
import { green, red } from "./testing/snapshot-scene.ts";

const endOf = (id: string, ...uuids: string[]) =>
  ({
    type: "endArchive",
    id,
    archives: uuids.map((uuid) => ({ uuid, score })),
    sentBytes: 1.25 * 2 ** 30,
  }) as const;

test("what people decide about repositories is noted", () => {
  const cluster = new ArchiveScene();
  const rule = { everyMs: 3_600_000, keep: { hourly: 24, daily: 7 } };
  const schedule = { type: "setArchiveSchedule", uuids: [red], repository: offsite } as const;
  assert.deepEqual(said(cluster, { ...schedule, rule }), [
    "archive_schedule_changed/info: volume red to offsite: archived every 1 h, keeping hourly=24,daily=7",
  ]);
  assert.deepEqual(said(cluster, { ...schedule, rule: null }), [
    "archive_schedule_changed/info: volume red to offsite: not archived by themselves any more",
  ]);
  const reach = { endpoint: "", region: "", rateBytes: 2 ** 20, brick: 0, sealed: "bmV3" };
  assert.deepEqual(said(cluster, { type: "changeRepository", id: offsite, ...reach }), [
    "repository_changed/info: repository offsite has new credentials or another address, and 1MiB/s at most",
  ]);
  assert.deepEqual(said(cluster, { type: "confirmRepository", id: offsite }), [
    "repository_confirmed/info: the recovery key of repository offsite was typed in again, so it is written down",
  ]);
  assert.deepEqual(said(cluster, { type: "forgetRepository", id: offsite }), [
    "repository_forgotten/info: the cluster has forgotten repository offsite; what is in it stays",
  ]);
});

test("damaged archives are told of when there are more of them", () => {
  const cluster = new ArchiveScene();
  const note = (damagedCount: number) =>
    said(cluster, { type: "noteRepository", id: offsite, damagedCount });
  assert.deepEqual(note(0), []);
  assert.deepEqual(note(2), [
    "archives_damaged/warning: 2 archives in repository offsite found damaged",
  ]);
  assert.deepEqual([...note(2), ...note(0)], []);
});

test("an archive that a person asked for is noted, and its snapshot is not", () => {
  const cluster = new ArchiveScene();
  const run = cluster.beginRun([red, green]);
  cluster.takeSnapshotOf(run);
  assert.deepEqual(said(cluster, endOf(run, red, green)), [
    "archive_done/info: archive of volumes green, red to offsite is complete: 1.25GiB sent",
  ]);
});

test("a schedule is silent while all goes well, and tells once what is in the way", () => {
  const cluster = new ArchiveScene();
  const begin = () => {
    const run = cluster.beginRun([red], { scheduled: true });
    cluster.takeSnapshotOf(run);
    return run;
  };
  assert.equal(said(cluster, endOf(begin(), red)).length, 1, "the first one is news");
  assert.deepEqual(said(cluster, endOf(begin(), red)), []);
  const id = begin();
  const note = (fault: string) => said(cluster, { type: "noteArchiveFault", id, fault });
  assert.deepEqual(note("access denied"), [
    "archive_stuck/warning: archive of volume red to offsite cannot go on: access denied",
  ]);
  assert.deepEqual(note("the store is full"), []);
  assert.deepEqual(note(""), ["archive_resumed/info: archive of volume red to offsite goes on"]);
  note("access denied");
  assert.equal(said(cluster, endOf(id, red)).length, 1, "all is well again");
  assert.deepEqual(said(cluster, endOf(begin())), [
    "archive_given_up/warning: archive of volume red to offsite was given up",
  ]);
});
