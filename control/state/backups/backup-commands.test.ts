import assert from "node:assert/strict";
import { test } from "node:test";
import { isRetired, wantedKey } from "../../../brick/crypt/key-domains.ts";
import { BackupScene, digest, offsite } from "../testing/backup-scene.ts";
import { by, green, red } from "../testing/snapshot-scene.ts";
import { deletion, uuid } from "../testing/test-cluster.ts";

const hour = 3_600_000;
const rule = { everyMs: hour, keep: { daily: 7 } };

const snapshotIds = (cluster: BackupScene) => cluster.state.snapshots.map(({ id }) => id);

test("a repository has its own key, which is retired when the repository is removed", () => {
  const cluster = new BackupScene();
  const { keyDomain } = cluster.state.repositories.offsite!;
  assert.equal(wantedKey(cluster.state, keyDomain)?.uuid, offsite);
  cluster.wait(hour);
  assert.equal(isRetired(cluster.state, keyDomain), false);
  cluster.ok({ type: "forgetRepository", id: offsite });
  assert.equal(isRetired(cluster.state, keyDomain), true);
});

test("a repository cannot be removed while a volume is being restored from it", () => {
  const cluster = new BackupScene();
  const restore = { repository: offsite, digest, backup: "one" };
  const sizes = { sizeBytes: 2 ** 30, copies: 2, degradedWrites: true, restore };
  cluster.ok({ type: "createVolume", name: "old", uuid: uuid(103), ...sizes });
  assert.equal(cluster.refused({ type: "forgetRepository", id: offsite }), "not_now");
  cluster.ok(deletion(uuid(103), 1000));
  assert.equal(cluster.refused({ type: "forgetRepository", id: offsite }), "not_now");
  cluster.ok({ type: "destroyVolume", uuid: uuid(103), why: "asked" });
  cluster.ok({ type: "forgetRepository", id: offsite });
});

test("a new repository cannot reuse another repository's name, address or key", () => {
  const cluster = new BackupScene();
  const other = uuid(502);
  const keyDomain = cluster.ok({ type: "reserveKeyDomain", uuid: other, check: other });
  const known = cluster.state.repositories.offsite!;
  const asked = { type: "createRepository", ...known, id: other, keyDomain } as const;
  const free = { name: "second", address: "/srv/second" };
  assert.equal(cluster.refused({ ...asked, ...free, name: "offsite" }), "taken");
  assert.equal(cluster.refused({ ...asked, ...free, address: known.address }), "taken");
  assert.equal(cluster.refused({ ...asked, ...free, keyDomain: known.keyDomain }), "stale");
  assert.equal(cluster.refused({ ...asked, ...free, brick: 9 }), "unknown");
  cluster.ok({ ...asked, ...free, brick: 3 });
});

test("a recovery key is confirmed once, and credentials can be replaced", () => {
  const cluster = new BackupScene();
  cluster.ok({ type: "confirmRepository", id: offsite });
  assert.equal(cluster.refused({ type: "confirmRepository", id: offsite }), "no_change");
  const reach = { endpoint: "", region: "", rateBytes: 2 ** 20, brick: 0, sealed: "bmV3" };
  const change = {
    type: "changeRepository",
    id: offsite,
    address: "/srv/offsite",
    ...reach,
  } as const;
  assert.equal(cluster.refused({ ...change, brick: 9 }), "unknown");
  cluster.ok(change);
  const { isConfirmed, rateBytes, sealed, address } = cluster.state.repositories.offsite!;
  assert.deepEqual(
    [isConfirmed, rateBytes, sealed, address],
    [true, 2 ** 20, "bmV3", "/srv/offsite"],
  );
});

test("an encrypted volume is backed up to encrypted repositories only", () => {
  const cluster = new BackupScene();
  const plain = uuid(502);
  cluster.addRepository("plain", plain, { isEncrypted: false });
  const secret = uuid(103);
  const keyDomain = cluster.ok({ type: "reserveKeyDomain", uuid: secret, check: secret });
  const sizes = { sizeBytes: 2 ** 30, copies: 2, degradedWrites: true, keyDomain };
  cluster.ok({ type: "createVolume", name: "secret", uuid: secret, ...sizes });
  const run = { type: "beginBackup", id: uuid(1), snapshot: uuid(2), scheduled: false } as const;
  const schedule = { type: "setBackupSchedule", rule } as const;
  const wrong = { uuids: [red, secret], repository: plain };
  assert.equal(cluster.refused({ ...run, ...wrong }), "bad_value");
  assert.equal(cluster.refused({ ...schedule, ...wrong }), "bad_value");
  cluster.ok({ ...run, ...wrong, repository: offsite });
  cluster.ok({ ...schedule, ...wrong, repository: offsite });
});

test("a backup's snapshot is kept until each of its volumes has a newer backup", () => {
  const cluster = new BackupScene();
  const both = cluster.backup([red, green]);
  assert.deepEqual(
    cluster.state.backedUp.map(({ uuid, snapshot }) => [uuid, snapshot]),
    [
      [red, both],
      [green, both],
    ],
  );
  const second = cluster.backup([red]);
  assert.deepEqual(snapshotIds(cluster), [both, second], "green still needs the first one");
  const third = cluster.backup([green]);
  assert.deepEqual(snapshotIds(cluster), [second, third]);
  cluster.ok({ type: "forgetRepository", id: offsite });
  assert.deepEqual([snapshotIds(cluster), cluster.state.backedUp], [[], []]);
});

test("a snapshot cannot be deleted during its backup, and is kept afterwards if locked", () => {
  const cluster = new BackupScene();
  const run = cluster.beginRun([red]);
  const id = cluster.takeSnapshotOf(run);
  const deletionOfIt = { type: "deleteSnapshots", ids: [id], why: "asked" } as const;
  assert.equal(cluster.refused(deletionOfIt), "not_now");
  cluster.ok({ type: "lockSnapshot", id, untilMs: cluster.state.wallTimeMs + hour });
  cluster.ok({ type: "endBackup", id: run, backups: [], sentBytes: 0 });
  assert.deepEqual(snapshotIds(cluster), [id]);
  cluster.wait(2 * hour);
  cluster.ok(deletionOfIt);
});

test("no other snapshot gets the id that a backup run or the last backup has for its own", () => {
  const cluster = new BackupScene();
  cluster.addRepository("second", uuid(502));
  const base = cluster.backup([red]);
  cluster.ok({ type: "deleteSnapshots", ids: [base], why: "asked" });
  const run = { id: base, snapshot: base, repository: uuid(502), uuids: [red], scheduled: false };
  assert.equal(cluster.refused({ type: "beginBackup", ...run }), "taken");
  const awaited = uuid(77);
  cluster.beginRun([green], { snapshot: awaited });
  for (const id of [base, awaited]) {
    const named = { id, name: "monday", uuids: [red], by };
    assert.equal(cluster.refused({ type: "beginSnapshot", ...named }), "taken");
  }
});

test("the pending snapshot of an abandoned backup run is discarded", () => {
  const cluster = new BackupScene();
  const run = cluster.beginRun([red]);
  const { snapshot } = cluster.state.backupRuns[run]!;
  const begin = { type: "beginSnapshot", id: snapshot, uuids: [red], by, kind: "backup" } as const;
  assert.equal(cluster.refused({ ...begin, name: "monday" }), "bad_value");
  cluster.ok({ ...begin, name: "backup-1" });
  cluster.ok({ type: "endBackup", id: run, backups: [], sentBytes: 0 });
  cluster.ok({ type: "endSnapshot", id: snapshot, ok: true });
  assert.deepEqual([snapshotIds(cluster), cluster.state.pendingSnapshots], [[], {}]);
  assert.equal(cluster.refused({ ...begin, name: "backup-1" }), "unknown");
  assert.equal(cluster.refused({ ...begin, name: "backup-1", kind: "named" }), "bad_value");
});

test("a volume has at most one backup run per repository, and a run ends only once", () => {
  const cluster = new BackupScene();
  const run = cluster.beginRun([red]);
  const twin = { type: "beginBackup", id: uuid(1), snapshot: uuid(2), scheduled: false } as const;
  const asked = { ...twin, uuids: [green, red], repository: offsite };
  assert.equal(cluster.refused(asked), "not_now");
  cluster.addRepository("second", uuid(502));
  cluster.ok({ ...asked, repository: uuid(502) });
  const end = { type: "endBackup", id: run, backups: [{ uuid: red, digest }], sentBytes: 1 };
  assert.equal(cluster.refused({ ...end, type: "endBackup" }), "not_now", "it has no snapshot");
  cluster.takeSnapshotOf(run);
  cluster.endRun(run);
  assert.equal(cluster.refused({ ...end, type: "endBackup" }), "unknown");
});

test("a stuck backup run keeps the time of its first fault until it resumes", () => {
  const cluster = new BackupScene();
  const id = cluster.beginRun([red]);
  const note = (fault: string) => ({ type: "noteBackupFault", id, fault }) as const;
  cluster.ok(note("access denied"));
  const sinceMs = cluster.state.wallTimeMs;
  cluster.wait(hour);
  assert.equal(cluster.refused(note("access denied")), "no_change");
  cluster.ok(note("it is full"));
  assert.equal(cluster.state.backupRuns[id]!.faultSinceMs, sinceMs);
  cluster.ok(note(""));
  assert.equal(cluster.state.backupRuns[id]!.faultSinceMs, 0);
});

test("a stuck backup run counts as failed if it is abandoned, but not if it is cancelled", () => {
  const cluster = new BackupScene();
  const failuresAfter = (isCancelled: boolean) => {
    const id = cluster.beginRun([red]);
    cluster.ok({ type: "noteBackupFault", id, fault: "it is full" });
    cluster.ok({ type: "endBackup", id, backups: [], sentBytes: 0, isCancelled });
    return cluster.state.backupsGivenUp?.map(({ fault }) => fault);
  };
  assert.deepEqual(failuresAfter(true), []);
  assert.deepEqual(failuresAfter(false), ["it is full"]);
});

test("cancelling a run that has just ended is no error", () => {
  const cluster = new BackupScene();
  const id = cluster.beginRun([red]);
  cluster.takeSnapshotOf(id);
  cluster.endRun(id);
  const cancel = { type: "endBackup", id, backups: [], sentBytes: 0, isCancelled: true } as const;
  assert.equal(cluster.refused(cancel), "no_change");
});

test("a destroyed volume is dropped from backup schedules and runs; other volumes stay", () => {
  const cluster = new BackupScene();
  cluster.ok({ type: "setBackupSchedule", uuids: [red, green], repository: offsite, rule });
  const run = cluster.beginRun([red, green]);
  cluster.takeSnapshotOf(run);
  cluster.ok(deletion(red, 1000));
  assert.deepEqual(cluster.state.backupRuns[run]!.uuids, [red, green], "it can be restored");
  cluster.ok({ type: "destroyVolume", uuid: red, why: "asked" });
  assert.deepEqual(cluster.state.backupRuns[run]!.uuids, [green]);
  assert.deepEqual(cluster.state.backupSchedules[0]!.uuids, [green]);
  const backups = [red, green].map((volume) => ({ uuid: volume, digest }));
  cluster.ok({ type: "endBackup", id: run, backups, sentBytes: 1 });
  assert.deepEqual(
    cluster.state.backedUp.map((backup) => backup.uuid),
    [green],
  );
  cluster.ok(deletion(green, 1000));
  cluster.ok({ type: "destroyVolume", uuid: green, why: "asked" });
  const { backedUp, backupSchedules, backupRuns, snapshots } = cluster.state;
  assert.deepEqual([backedUp, backupSchedules, backupRuns, snapshots], [[], [], {}, []]);
});

test("a backup's snapshot does not prevent the immediate destruction of its volume", () => {
  const cluster = new BackupScene();
  cluster.backup([red]);
  cluster.take("monday", [green]);
  assert.equal(cluster.refused(deletion(green)), "not_now");
  cluster.ok(deletion(red));
  assert.deepEqual(cluster.state.backedUp, []);
  assert.equal(snapshotIds(cluster).length, 1);
});

test("a volume has one schedule for each repository", () => {
  const cluster = new BackupScene();
  cluster.addRepository("second", uuid(502));
  const set = { type: "setBackupSchedule", repository: offsite, rule } as const;
  cluster.ok({ ...set, uuids: [green, red] });
  assert.equal(cluster.refused({ ...set, uuids: [red, green] }), "no_change");
  cluster.ok({ ...set, uuids: [red], repository: uuid(502) });
  cluster.ok({ ...set, uuids: [red] });
  const found = cluster.state.backupSchedules.map(({ uuids, repository }) => [repository, uuids]);
  assert.deepEqual(found.sort(), [
    [offsite, [red]],
    [offsite, [green]],
    [uuid(502), [red]],
  ]);
  cluster.ok({ ...set, uuids: [red], rule: null });
  assert.equal(cluster.refused({ ...set, uuids: [red], rule: null }), "no_change");
  assert.equal(cluster.state.backupSchedules.length, 2);
});

test("a repository does not move to another service while a backup runs", () => {
  const cluster = new BackupScene();
  cluster.beginRun([Object.values(cluster.state.volumes)[0]!.uuid]);
  const { id, address, region, rateBytes, brick, sealed } = cluster.state.repositories.offsite!;
  const reach = { address, endpoint: "https://other.example", region, rateBytes, brick, sealed };
  assert.equal(cluster.refused({ type: "changeRepository", id, ...reach }), "not_now");
});

test("while a backup runs, its repository leaves only a brick that is down", () => {
  const cluster = new BackupScene();
  const { id, address, endpoint, region, rateBytes, sealed } = cluster.state.repositories.offsite!;
  const reach = { id, address, endpoint, region, rateBytes, sealed };
  const move = { type: "changeRepository", ...reach, brick: 1 } as const;
  cluster.ok({ ...move, brick: 2 });
  cluster.beginRun([Object.values(cluster.state.volumes)[0]!.uuid]);
  assert.equal(cluster.refused(move), "not_now");
  cluster.ok({ type: "brickDown", number: 2, boot: cluster.state.bricks[2]!.boot });
  assert.equal(cluster.refused({ ...move, address: "/srv/new" }), "not_now");
  cluster.ok(move);
});
