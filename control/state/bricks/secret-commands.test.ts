import assert from "node:assert/strict";
import { test } from "node:test";
import type { Account } from "../../../brick/cluster/records/accounts.ts";
import { secretOf } from "../../../brick/cluster/records/secret-record.ts";
import { TestCluster } from "../testing/test-cluster.ts";

const [oldId, id] = ["0a".repeat(8), "0b".repeat(8)];
const name = "iqn.2026-11.example:host";
const switching = { type: "switchSecret", id, previous: "ab".repeat(68) } as const;

function chapUnder(secretId: string, digit: string) {
  const secret = { sealed: secretId + digit.repeat(88), fingerprint: digit.repeat(32) };
  return { user: "host", secret, weakest: "md5", mutual: null } as const;
}

/** Three voters and a host, with a secret drawn for all three. */
function drawn(): TestCluster {
  const cluster = new TestCluster(3);
  for (const number of [2, 3]) cluster.run({ type: "setVoter", number, voter: true });
  cluster.ok({ type: "setInitiator", name, chap: chapUnder(oldId, "1") });
  cluster.ok({ type: "beginRotation", without: [] });
  cluster.ok({ type: "drawSecret", id, recipients: [1, 2, 3] });
  return cluster;
}

test("only the newest draw can come into force, and only for the bricks it was drawn for", () => {
  const cluster = drawn();
  assert.equal(cluster.refused({ type: "beginRotation", without: [] }), "no_change");
  assert.equal(cluster.refused({ ...switching, id: oldId }), "stale");
  cluster.ok({ type: "brickDown", number: 3, boot: 1 });
  assert.equal(cluster.refused(switching), "not_now");
  cluster.ok({ type: "removeBrick", number: 3, drained: false, force: true });
  assert.equal(cluster.refused(switching), "stale");
});

/** Makes credentials with the secret and as a user, and rotates. Returns what is left. */
function credentialsAfter(...requests: boolean[]) {
  const cluster = drawn();
  const times = { role: "admin", expiresMs: 0, nowMs: 1 } as const;
  const hash = (digit: number) => String(digit).repeat(64);
  const password = { salt: "0".repeat(32), hash: hash(0) };
  cluster.ok({ type: "addLoginLink", hash: hash(1), ...times });
  const signIn = { user: "ada", password, session: hash(2), from: "", nowMs: 1 };
  cluster.ok({ type: "useLoginLink", hash: hash(1), ...signIn });
  for (const revokeTokens of requests) {
    cluster.run({ type: "beginRotation", without: [], revokeTokens });
  }
  cluster.ok({ type: "drawSecret", id, recipients: [1, 2, 3] });
  const add = (digit: number, name: string, maker?: Account) =>
    cluster.ok({ type: "addApiToken", hash: hash(digit), name, maker, ...times });
  add(3, "thief");
  add(4, "accomplice", { kind: "token", name: "thief" });
  add(5, "nightly", { kind: "user", name: "ada" });
  cluster.ok({ type: "addLoginLink", hash: hash(6), ...times });
  cluster.ok(switching);
  const { tokens, links, sessions } = cluster.state.accounts;
  assert.deepEqual([links, Object.keys(sessions)], [{}, [hash(2)]]);
  return Object.values(tokens).map(({ name }) => name);
}

test("login links end with the old secret, and its API tokens do on request", () => {
  assert.deepEqual(credentialsAfter(false), ["thief", "accomplice", "nightly"]);
  assert.deepEqual(credentialsAfter(true), ["nightly"]);
  assert.deepEqual(credentialsAfter(true, false), ["nightly"]);
});

test("a rotation leaves out neither a running brick nor the quorum", () => {
  const cluster = drawn();
  assert.equal(cluster.refused({ type: "beginRotation", without: [3] }), "not_now");
  assert.equal(cluster.refused({ type: "beginRotation", without: [9] }), "unknown");
  for (const number of [2, 3]) cluster.ok({ type: "brickDown", number, boot: 1 });
  assert.equal(cluster.refused({ type: "beginRotation", without: [2, 3] }), "not_now");
});

test("what was sealed with the old secret is refused once the new one is in force", () => {
  const cluster = drawn();
  cluster.ok(switching);
  const chap = chapUnder(oldId, "2");
  assert.equal(cluster.refused({ type: "setInitiator", name, chap, replace: true }), "stale");
  assert.equal(cluster.refused({ type: "setDiscoveryChap", chap }), "stale");
  assert.equal(cluster.refused({ type: "setCertificate", chain: "", sealedKey: oldId }), "stale");
});

test("sealing anew does not bring back a CHAP secret that was replaced meanwhile", () => {
  const cluster = drawn();
  cluster.ok(switching);
  const chap = chapUnder(id, "2");
  cluster.ok({ type: "setInitiator", name, chap, replace: true });
  const credentials = [{ name, chap: chapUnder(id, "1") }];
  cluster.ok({ type: "reseal", id, credentials, sealedKey: null });
  assert.deepEqual(cluster.state.initiators[name]!.chap, chap);
  assert.equal(secretOf(cluster.state).previous, null);
});

test("a second rotation waits until nothing is sealed with the secret before the first", () => {
  const cluster = drawn();
  cluster.ok(switching);
  const third = "0c".repeat(8);
  cluster.ok({ type: "beginRotation", without: [] });
  cluster.ok({ type: "drawSecret", id: third, recipients: [1, 2, 3] });
  assert.equal(cluster.refused({ ...switching, id: third }), "not_now");
});

test("a host stays in its project when its secret is sealed anew", () => {
  const cluster = drawn();
  cluster.ok({ type: "createProject", name: "lab" });
  cluster.ok({ type: "moveHost", name, project: "lab" });
  cluster.ok(switching);
  const chap = chapUnder(id, "1");
  cluster.ok({ type: "reseal", id, credentials: [{ name, chap }], sealedKey: null });
  assert.deepEqual(cluster.state.initiators[name], { name, chap, project: "lab" });
});
