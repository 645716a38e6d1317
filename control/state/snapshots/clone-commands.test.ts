import assert from "node:assert/strict";
import { test } from "node:test";
import { isRetired, wantedKey } from "../../../brick/crypt/key-domains.ts";
import { red, SnapshotScene } from "../testing/snapshot-scene.ts";
import { deletion, uuid } from "../testing/test-cluster.ts";
import { originsMax } from "./clone-commands.ts";

const clone = uuid(200);

test("a clone has its own access settings, and outlives its source volume and snapshot", () => {
  const cluster = new SnapshotScene();
  cluster.ok({ type: "openVolume", name: "red", open: true });
  const id = cluster.take("monday", [red]);
  const point = cluster.pointOf(id, red);
  cluster.ok({ type: "resizeVolume", name: "red", sizeBytes: 2 ** 31, shrink: false });
  cluster.clone("copy", red, id, clone);
  const { volumes } = cluster.state;
  const { copy } = volumes;
  assert.deepEqual(copy!.origins, [point]);
  assert.deepEqual([copy!.family, copy!.sizeBytes], [volumes.red!.family, 2 ** 30]);
  assert.deepEqual([copy!.open, copy!.loopback, copy!.generation], [false, true, 1]);
  cluster.ok({ type: "deleteSnapshots", ids: [id], why: "asked" });
  const again = { type: "cloneVolume", uuid: uuid(201), name: "late", readOnly: true } as const;
  assert.equal(cluster.refused({ ...again, from: { uuid: red, ...point } }), "unknown");
  cluster.ok(deletion(red));
  assert.equal(cluster.state.volumes.copy, copy);
});

test("a volume's encryption key is kept until its last clone is destroyed", () => {
  const cluster = new SnapshotScene();
  const [secret, check] = [uuid(300), uuid(301)];
  const keyDomain = cluster.ok({ type: "reserveKeyDomain", uuid: secret, check });
  const sizes = { sizeBytes: 2 ** 30, copies: 2, degradedWrites: true };
  cluster.ok({ type: "createVolume", name: "secret", uuid: secret, ...sizes, keyDomain });
  const id = cluster.take("monday", [secret]);
  cluster.clone("copy", secret, id, clone);
  cluster.ok(deletion(secret, 1000));
  cluster.ok({ type: "destroyVolume", uuid: secret, why: "asked" });
  assert.deepEqual(wantedKey(cluster.state, keyDomain), { domain: keyDomain, uuid: secret, check });
  cluster.ok(deletion(clone));
  assert.equal(isRetired(cluster.state, keyDomain), true);
});

test("a rollback requires an undo snapshot, and notifies the initiators", () => {
  const cluster = new SnapshotScene();
  const attached = { brick: 1, boot: 1 };
  const attach = { type: "attach", uuid: red, ...attached, expectEpoch: 0, by: attached } as const;
  cluster.ok(attach);
  const monday = cluster.take("monday", [red]);
  const to = cluster.pointOf(monday, red);
  const first = cluster.state.volumes.red!;
  cluster.ok({ type: "rollbackVolume", uuid: red, to, undo: monday });
  const { volumes, units, attachments } = cluster.state;
  assert.deepEqual(volumes.red, { ...first, branch: first.branch + 2, origins: [to] });
  assert.equal(attachments[red]!.epoch, 1, "the gateway ends by itself");
  assert.equal(units[red]!.notices.at(-1)!.condition, "mediumChanged");
  const back = { type: "rollbackVolume", uuid: red, to, undo: monday } as const;
  assert.equal(cluster.refused(back), "not_now", "monday has nothing of the new branch");
  const undo = cluster.take("before", [red]);
  cluster.ok({ ...back, undo });
  assert.equal(cluster.state.volumes.red!.origins.length, 1);
});

test("a rollback never shrinks a volume, and aborts a pending recovery point", () => {
  const cluster = new SnapshotScene();
  const undo = cluster.take("monday", [red]);
  const to = cluster.pointOf(undo, red);
  cluster.ok({ type: "resizeVolume", name: "red", sizeBytes: 2 ** 29, shrink: true });
  cluster.ok({ type: "setJournal", uuid: red, journal: { windowMs: 3_600_000, everyMs: 1000 } });
  const recoveryPoint = cluster.begin("", [red], "recoveryPoint");
  cluster.ok({ type: "rollbackVolume", uuid: red, to, undo });
  assert.equal(cluster.state.volumes.red!.sizeBytes, 2 ** 30);
  assert.equal(cluster.refused({ type: "endSnapshot", id: recoveryPoint, ok: true }), "unknown");
});

test("the depth of clones is limited, and a read-only clone may be one level deeper", () => {
  const cluster = new SnapshotScene();
  let from = red;
  for (let level = 1; level <= originsMax; level += 1) {
    const id = cluster.take("monday", [from]);
    cluster.clone(`level-${level}`, from, id, uuid(200 + level));
    from = uuid(200 + level);
    assert.equal(cluster.state.volumes[`level-${level}`]!.origins.length, level);
  }
  const undo = cluster.take("monday", [from]);
  const to = cluster.pointOf(undo, from);
  const more = { type: "cloneVolume", uuid: clone, name: "more", readOnly: false } as const;
  assert.equal(cluster.refused({ ...more, from: { uuid: from, ...to } }), "not_now");
  assert.equal(cluster.refused({ type: "rollbackVolume", uuid: from, to, undo }), "not_now");
  // At the depth limit, a read-only clone still lets users copy the data out.
  cluster.ok({ ...more, readOnly: true, from: { uuid: from, ...to } });
  const last = cluster.state.volumes.more!;
  assert.equal(last.origins.length, originsMax + 1);
  const again = cluster.take("tuesday", [clone]);
  cluster.clone("copy", clone, again, uuid(199), true);
  assert.deepEqual(cluster.state.volumes.copy!.origins, last.origins);
});
