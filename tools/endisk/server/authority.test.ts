import assert from "node:assert/strict";
import { test } from "node:test";
import type { ChapRecord } from "../../../brick/cluster/records/initiator-records.ts";
import { memorySecrets } from "../../../brick/crypt/testing/memory-secrets.ts";
import { sealIvBytes, sealSecret } from "../../../control/api/secret-seal.ts";
import { TestCluster, uuid } from "../../../control/state/testing/test-cluster.ts";
import { ClusterAuthority } from "./authority.ts";

const clusterSecret = Buffer.alloc(32, 3);
const prover = "iqn.2026-11.example:prover";
const stranger = "iqn.2026-11.example:stranger";
const target = (name: string) => `iqn.2026-11.endisk:${name}`;

function sealed(
  initiator: string | null,
  prover: "initiator" | "target",
  user: string,
  clear: string,
) {
  const iv = Buffer.alloc(sealIvBytes, clear.length);
  return sealSecret(clusterSecret, { initiator, prover, user }, Buffer.from(clear), iv);
}

function chapOf(initiator: string | null): ChapRecord {
  return {
    user: "one",
    secret: sealed(initiator, "initiator", "one", `secret of ${initiator}`),
    weakest: "sha1",
    mutual: {
      user: "two",
      secret: sealed(initiator, "target", "two", `of ${initiator} in return`),
    },
  };
}

const owner = (initiatorName: string) => ({ initiatorName, isOwner: true });

function setUp(loopback: boolean) {
  const cluster = new TestCluster(2);
  for (const [index, name] of ["disk", "other"].entries()) {
    const rest = { sizeBytes: 2 ** 30, copies: 1, degradedWrites: true };
    cluster.ok({ type: "createVolume", name, uuid: uuid(100 + index), ...rest });
  }
  cluster.ok({ type: "setInitiator", name: prover, chap: chapOf(prover) });
  cluster.ok({ type: "allowVolume", name: "disk", initiator: prover, lun: 4 });
  const logged: string[] = [];
  const authority = new ClusterAuthority({
    self: 1,
    state: () => cluster.state,
    refresh: async () => true,
    isReady: () => true,
    secrets: memorySecrets(clusterSecret),
    loopback,
    log: (line) => logged.push(line),
  });
  const common = target(`cluster-${cluster.state.clusterId.slice(0, 8)}`);
  return { cluster, authority, logged, common };
}

test("an initiator discovers each volume that it may use under one LUN number", () => {
  const { authority, common } = setUp(false);
  assert.deepEqual(authority.targets(owner(prover)), [
    { name: common, luns: new Map([[4, "disk"]]) },
  ]);
  const own = { name: target("disk"), luns: new Map([[0, "disk"]]) };
  assert.deepEqual(
    authority.target(owner(prover), own.name),
    own,
    "a host that knows it still gets in",
  );
  assert.deepEqual(
    authority.targets(owner(prover.toUpperCase())),
    authority.targets(owner(prover)),
  );
  assert.deepEqual(authority.targets(owner(stranger)), []);
  const atLoopback = setUp(true).authority;
  assert.deepEqual(
    atLoopback.targets(owner(stranger)).map(({ name }) => name),
    [target("other")],
  );
});

test("a target lookup returns its LUNs, 'forbidden' or 'absent'", () => {
  const { authority, common } = setUp(false);
  assert.deepEqual(authority.target(owner(prover), common), {
    name: common,
    luns: new Map([[4, "disk"]]),
  });
  assert.equal(authority.target(owner(stranger), common), "forbidden");
  assert.equal(authority.target(owner(stranger), target("disk")), "forbidden");
  assert.equal(authority.target(owner(prover), target("other")), "forbidden");
  assert.equal(authority.target(owner(prover), target("nowhere")), "absent");
  assert.equal(authority.target(owner(prover), "iqn.2026-11.example:elsewhere"), "absent");
});

test("a CHAP account has the decrypted secrets, and the strongest algorithm first", () => {
  const { authority, common } = setUp(false);
  const account = {
    user: "one",
    secret: Buffer.from(`secret of ${prover}`),
    algorithms: [8, 7, 6],
    mutual: { user: "two", secret: Buffer.from(`of ${prover} in return`) },
  };
  for (const name of [target("disk"), common, target("other"), target("nowhere"), null]) {
    assert.deepEqual(
      authority.proof(owner(prover), name),
      { method: "chap", account },
      String(name),
    );
  }
});

test("an unknown initiator is asked to authenticate, whether the target exists or not", () => {
  const { authority, common } = setUp(false);
  for (const name of [target("disk"), common, target("other"), target("nowhere"), null]) {
    assert.deepEqual(authority.proof(owner(stranger), name), { method: "chap", account: null });
  }
});

test("a loopback portal skips CHAP for volumes without an access list", () => {
  const { authority } = setUp(true);
  assert.deepEqual(authority.proof(owner(stranger), target("other")), { method: "none" });
  assert.deepEqual(authority.proof(owner(stranger), null), { method: "none" });
  assert.deepEqual(authority.proof(owner(stranger), target("nowhere")), { method: "none" });
  assert.deepEqual(authority.proof(owner(stranger), target("disk")), {
    method: "chap",
    account: null,
  });
});

test("discovery requires the discovery credentials once they are set", () => {
  const { cluster, authority } = setUp(true);
  cluster.ok({ type: "setDiscoveryChap", chap: chapOf(null) });
  for (const name of [prover, stranger]) {
    const proof = authority.proof(owner(name), null);
    assert.ok(proof.method === "chap" && proof.account !== null);
    assert.deepEqual(proof.account.secret, Buffer.from("secret of null"));
  }
});

test("a secret that cannot be decrypted denies access and is logged", () => {
  const { cluster, authority, logged } = setUp(false);
  // The secret was encrypted for a different host, so it cannot be decrypted for this one.
  cluster.ok({ type: "setInitiator", name: stranger, chap: { ...chapOf(null), weakest: "md5" } });
  cluster.ok({ type: "allowVolume", name: "disk", initiator: stranger, lun: null });
  const proof = authority.proof(owner(stranger), target("disk"));
  assert.deepEqual(proof, { method: "chap", account: null });
  assert.ok(logged.length > 0 && logged.every((line) => line.includes(stranger)));
});

test("listeners are notified only when access rules or the login redirect change", () => {
  const { cluster, authority } = setUp(false);
  let heard = 0;
  authority.onState(cluster.state);
  const { stop } = authority.onChange(() => {
    heard += 1;
  });
  const after = (expected: number, act: () => unknown) => {
    act();
    authority.onState(cluster.state);
    assert.equal(heard, expected);
  };
  after(0, () => cluster.down(2));
  after(0, () => cluster.up(2));
  after(1, () => cluster.ok({ type: "openVolume", name: "disk", open: true }));
  after(2, () => cluster.ok({ type: "drainBrick", number: 1, drain: true }));
  assert.deepEqual(authority.redirect("iqn.2026-11.example:host"), { address: "10.0.0.2:2" });
  after(3, () => cluster.ok({ type: "setDiscoveryChap", chap: chapOf(null) }));
  stop();
  after(3, () => cluster.ok({ type: "setDiscoveryChap", chap: null }));
});

test("another local user is a stranger at a loopback portal, also with a secret", () => {
  const { authority } = setUp(true);
  for (const initiatorName of [stranger, prover]) {
    assert.notEqual(authority.target(owner(initiatorName), target("other")), "forbidden");
    const caller = { initiatorName, isOwner: false };
    assert.equal(authority.target(caller, target("other")), "forbidden");
    assert.equal(authority.proof(caller, target("other")).method, "chap");
    assert.equal(authority.proof(caller, null).method, "chap");
  }
  const withSecret = { initiatorName: prover, isOwner: false };
  assert.notEqual(authority.target(withSecret, target("disk")), "forbidden");
});
