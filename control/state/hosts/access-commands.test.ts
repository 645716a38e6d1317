import assert from "node:assert/strict";
import { test } from "node:test";
import { deletion, TestCluster, uuid } from "../testing/test-cluster.ts";
import { grantNote } from "./access-schema.ts";

const [host, other] = ["iqn.2026-11.endisk.host:a", "iqn.2026-11.endisk.host:b"];
const sealed = (digit: string) => ({ sealed: "ab", fingerprint: digit.repeat(32) });
const allow = { type: "allowVolume", name: "db", initiator: host, lun: null } as const;
const ownGrant = { ...allow, secret: sealed("1") };
const otherGrant = { ...ownGrant, initiator: other };
const deny = { type: "denyVolume", name: "db", initiator: host } as const;
const open = { type: "openVolume", name: "db", open: true } as const;

/** A cluster with the projects lab and home, and the volume db in lab. */
function begin(): TestCluster {
  const cluster = new TestCluster(3);
  for (const name of ["lab", "home"]) cluster.ok({ type: "createProject", name });
  const volume = { name: "db", uuid: uuid(50), sizeBytes: 2 ** 20, copies: 2, project: "lab" };
  cluster.ok({ type: "createVolume", ...volume, degradedWrites: true });
  return cluster;
}

test("an exclusive grant is refused while another host or everyone has access", () => {
  for (const rival of [otherGrant, open]) {
    const cluster = begin();
    cluster.ok(rival);
    assert.equal(cluster.refused({ ...ownGrant, exclusive: true }), "not_now");
  }
});

test("an exclusive grant keeps everybody else out, also after its volume was restored", () => {
  const cluster = begin();
  const token = { type: "addAttachToken", id: "c".repeat(16), uuid: uuid(50), lifeMs: 9 } as const;
  const chap = { user: other, secret: sealed("2"), weakest: "sha256", mutual: null } as const;
  cluster.ok(token);
  cluster.ok({ type: "setInitiator", name: host, chap: null });
  cluster.ok({ ...allow, exclusive: true });
  const { access } = cluster.state.volumes.db!;
  cluster.ok(deletion(uuid(50), 60_000));
  cluster.ok({ type: "restoreVolume", uuid: uuid(50), name: "db" });
  assert.deepEqual(cluster.state.volumes.db!.access, access);
  const attempts = [
    otherGrant,
    open,
    { type: "allowLoopback", name: "db" },
    { ...token, id: "d".repeat(16) },
    { type: "useAttachToken", id: token.id, name: other, chap },
  ] as const;
  for (const attempt of attempts) assert.equal(cluster.refused(attempt), "not_now", attempt.type);
  cluster.ok(deny);
  cluster.ok(otherGrant);
});

test("a grant with a secret can be repeated but not changed, and has no LUN", () => {
  const cluster = begin();
  assert.equal(cluster.refused({ ...ownGrant, lun: 1 }), "bad_value");
  cluster.ok(ownGrant);
  const again = { secret: { ...ownGrant.secret, sealed: "cd" }, readOnly: false };
  assert.equal(cluster.refused({ ...ownGrant, ...again }), "no_change");
  const changes = [
    { secret: sealed("2") },
    { secret: undefined },
    { readOnly: true },
    { note: "x" },
  ];
  for (const change of changes) assert.equal(cluster.refused({ ...ownGrant, ...change }), "taken");
});

test("a grant keeps its id if only its LUN or note changes", () => {
  const cluster = begin();
  cluster.ok({ type: "setInitiator", name: host, chap: null });
  const ids = [{}, { lun: 3, note: "x" }, { readOnly: true }].map((terms) => {
    cluster.ok({ ...allow, ...terms });
    return cluster.state.volumes.db!.access[host]!.id;
  });
  assert.equal(ids[1], ids[0]);
  assert.notEqual(ids[2], ids[0]);
});

test("a grant with a secret and another project's host of that name do not affect each other", () => {
  const cluster = begin();
  const add = { type: "setInitiator", name: host, chap: null, project: "home" } as const;
  cluster.ok(add);
  cluster.ok({ ...ownGrant, scope: "lab" });
  assert.equal(cluster.refused({ ...deny, scope: "home" }), "unknown");
  cluster.ok({ type: "moveHost", name: host });
  cluster.ok({ type: "moveHost", name: host, project: "home" });
  cluster.ok({ type: "removeInitiator", name: host, scope: "home" });
  cluster.ok(add);
  cluster.ok(deletion(uuid(50), 60_000));
  cluster.ok({ type: "removeInitiator", name: host, scope: "home" });
  assert.ok(host in cluster.state.deleted[uuid(50)]!.access);
});

test("a volume does not leave a project that knows the secret of one of its grants", () => {
  const cluster = begin();
  cluster.ok(ownGrant);
  assert.equal(cluster.refused({ type: "moveVolume", name: "db", project: "home" }), "not_now");
});

test("a volume that goes from host to host does not collect notices", () => {
  const cluster = begin();
  for (const command of [ownGrant, deny, ownGrant, deny]) cluster.ok(command);
  assert.equal(cluster.state.units[uuid(50)]!.notices.length, 1);
});

test("a note cannot reverse or break the line on which an admin reads it", () => {
  for (const note of ["\u009b2J", "a\u202eb", "a\u2028b", "\ud800"]) {
    assert.equal(grantNote.safeParse(note).success, false, JSON.stringify(note));
  }
  assert.ok(grantNote.safeParse("für 数据 💾").success);
});
