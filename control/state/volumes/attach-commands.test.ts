import assert from "node:assert/strict";
import { test } from "node:test";
import type { Account } from "../../../brick/cluster/records/accounts.ts";
import { withoutOldSecretCredentials } from "../hosts/credential-commands.ts";
import { TestCluster, uuid } from "../testing/test-cluster.ts";

const id = "c".repeat(16);
const host = "iqn.2026-11.endisk.host:web:1";
const secret = { sealed: "ab", fingerprint: "1".repeat(32) };
const chap = { user: host, secret, weakest: "sha256", mutual: null } as const;
const add = { type: "addAttachToken", id, uuid: uuid(50), lifeMs: 60_000 } as const;
const use = { type: "useAttachToken", id, name: host, chap } as const;

/** A cluster with volume db in project lab, and a token for it. */
function withToken(maker?: Account): TestCluster {
  const cluster = new TestCluster(3);
  for (const name of ["lab", "home"]) cluster.ok({ type: "createProject", name });
  const volume = {
    name: "db",
    uuid: uuid(50),
    sizeBytes: 2 ** 20,
    copies: 2,
    degradedWrites: true,
  };
  cluster.ok({ type: "createVolume", ...volume, project: "lab" });
  const token = { name: "robot", hash: "a".repeat(64), nowMs: 1, expiresMs: 0 };
  cluster.ok({ type: "addApiToken", ...token, role: "operator" });
  cluster.ok({ ...add, maker });
  return cluster;
}

test("an attach token adds one host to its volume and its project, once", () => {
  const cluster = withToken();
  cluster.ok({ ...use, scope: "lab" });
  assert.deepEqual(cluster.state.volumes.db!.access, { [host]: { id: 12, lun: null } });
  assert.deepEqual(cluster.state.initiators[host], { name: host, chap, project: "lab" });
  assert.equal(cluster.refused({ ...use, name: `${host}2` }), "token_refused");
});

test("an attach token cannot take over a host that exists", () => {
  const cluster = withToken();
  cluster.ok({ type: "setInitiator", name: host, chap: null, project: "lab" });
  assert.equal(cluster.refused(use), "taken");
});

test("a project cannot make an attach token for another project's volume", () => {
  assert.equal(withToken().refused({ ...add, id: "d".repeat(16), scope: "home" }), "unknown");
});

test("an attach token ends with its time, its maker, its volume's project and the secret", () => {
  const endings: ((cluster: TestCluster) => unknown)[] = [
    (cluster) => cluster.wait(60_000),
    (cluster) => cluster.ok({ type: "revokeCredential", id }),
    (cluster) => cluster.ok({ type: "removeApiToken", name: "robot" }),
    (cluster) => cluster.ok({ type: "moveVolume", name: "db", project: "home" }),
    (cluster) =>
      Object.assign(cluster, { state: withoutOldSecretCredentials(cluster.state, false) }),
  ];
  for (const end of endings) {
    const cluster = withToken({ kind: "token", name: "robot" });
    end(cluster);
    assert.equal(cluster.refused(use), "token_refused", String(end));
  }
});

test("an operator's attach token outlives the revocation of another credential", () => {
  const cluster = withToken({ kind: "token", name: "robot" });
  cluster.ok({ ...add, id: "d".repeat(16) });
  cluster.ok({ type: "revokeCredential", id: "d".repeat(16) });
  cluster.ok(use);
});
