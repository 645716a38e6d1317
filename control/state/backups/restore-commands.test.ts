import assert from "node:assert/strict";
import { test } from "node:test";
import { Branches } from "../../../brick/cluster/branches.ts";
import { BackupScene, offsite } from "../testing/backup-scene.ts";
import { by } from "../testing/snapshot-scene.ts";
import { deletion, uuid } from "../testing/test-cluster.ts";

const volume = uuid(400);
const sizeBytes = 2 ** 30;

/** A volume that has just been made from a backup, and is attached under epoch 1. */
function begin(): BackupScene {
  const cluster = new BackupScene();
  const sizes = { sizeBytes, copies: 2, degradedWrites: true };
  const restore = { repository: offsite, digest: "5".repeat(64), backup: "monday" };
  cluster.ok({ type: "createVolume", name: "restored", uuid: volume, ...sizes, restore });
  cluster.ok({ type: "attach", uuid: volume, ...by, expectEpoch: 0, by });
  return cluster;
}

const note = (doneBytes: number, epoch = 1, fault = "") =>
  ({ type: "noteRestore", uuid: volume, epoch, doneBytes, fault }) as const;

test("data restored from a backup has its own map branch, which outlives the restore", () => {
  const cluster = begin();
  const branches = new Branches();
  const { branch, origins, family, restore } = cluster.state.volumes.restored!;
  const backedUp = restore!.branch;
  assert.deepEqual([origins, family], [[{ branch: backedUp, generation: 2 }], backedUp]);
  assert.deepEqual(branches.originsOf(cluster.state, backedUp), []);
  assert.equal(branches.isWritten(cluster.state, backedUp), true);
  assert.deepEqual(branches.unrestoredIn(cluster.state, branch), {
    firstGrain: 0,
    endGrain: 16_384,
  });
  cluster.ok(note(sizeBytes / 2));
  assert.equal(branches.unrestoredIn(cluster.state, branch).firstGrain, 8192);
  cluster.ok(note(sizeBytes));
  const after = cluster.state.volumes.restored!;
  assert.deepEqual([after.restore, after.origins], [undefined, origins]);
  assert.equal(branches.unrestoredIn(cluster.state, branch).endGrain, 0);
  assert.equal(branches.isWritten(cluster.state, backedUp), false);
  assert.equal(branches.isReadBetween(cluster.state, backedUp, 1, 2), true);
});

test("only the current gateway may report restore progress, and it never decreases", () => {
  const cluster = begin();
  cluster.ok(note(2 ** 20, 1, "the repository does not answer"));
  assert.equal(cluster.state.volumes.restored!.restore!.fault, "the repository does not answer");
  assert.equal(cluster.refused(note(0)), "bad_value");
  assert.equal(cluster.refused(note(2 * sizeBytes)), "bad_value");
  cluster.ok({ type: "attach", uuid: volume, ...by, expectEpoch: 1, by });
  assert.equal(cluster.refused(note(sizeBytes)), "stale");
  cluster.ok(note(sizeBytes, 2));
  assert.equal(cluster.refused(note(sizeBytes, 2)), "unknown");
});

test("a restore survives a rollback and an undelete, and clones must wait for it", () => {
  const cluster = begin();
  const { restore } = cluster.state.volumes.restored!;
  const monday = cluster.take("monday", [volume]);
  const to = cluster.pointOf(monday, volume);
  cluster.ok({ type: "rollbackVolume", uuid: volume, to, undo: monday });
  cluster.ok(deletion(volume, 1000));
  cluster.ok({ type: "restoreVolume", uuid: volume, name: "restored" });
  const { restore: kept, origins } = cluster.state.volumes.restored!;
  assert.deepEqual([kept, origins.at(-1)!.branch], [restore, restore!.branch]);
  const from = { uuid: volume, ...to };
  const clone = {
    type: "cloneVolume",
    uuid: uuid(402),
    name: "copy",
    from,
    readOnly: true,
  } as const;
  assert.equal(cluster.refused(clone), "not_now");
  cluster.ok(note(sizeBytes, cluster.state.attachments[volume]!.epoch));
  cluster.ok(clone);
});

test("a volume cannot be sanitized until its restore is complete", () => {
  const cluster = begin();
  const nexus = { initiatorPort: "iqn.2026-11.example:a,i,0x00023d000001", targetPort: 1 };
  const start = { type: "sanitizeStart", nexus, allowUnrestrictedExit: true } as const;
  const outcome = () => {
    const change = { ...start, method: "block" } as const;
    const result = cluster.run({ type: "changeUnit", uuid: volume, change });
    return result.ok && result.outcome;
  };
  assert.equal(outcome(), "data_shared");
  cluster.ok(note(sizeBytes));
  assert.equal(outcome(), "done");
});
