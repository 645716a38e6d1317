import assert from "node:assert/strict";
import { test } from "node:test";
import type { ChapRecord } from "../../../brick/cluster/records/initiator-records.ts";
import { isLoopback } from "../../../brick/rpc/address.ts";
import { limits } from "../limits/limits.ts";
import { TestCluster, uuid } from "../testing/test-cluster.ts";
import {
  type AccessRule,
  accessRule,
  commonLuns,
  discoveryProof,
  redirectTarget,
} from "./access.ts";

const prover = "iqn.2026-11.example:prover";
const namely = "iqn.2026-11.example:by-name-alone";
const stranger = "iqn.2026-11.example:stranger";

function chapOf(fingerprint: number, mutual: number | null = null): ChapRecord {
  const secret = (number: number) => ({ sealed: "00", fingerprint: uuid(number) });
  return {
    user: "user",
    secret: secret(fingerprint),
    weakest: "sha256",
    mutual: mutual === null ? null : { user: "target", secret: secret(mutual) },
  };
}

function clusterWith(...names: string[]): TestCluster {
  const cluster = new TestCluster(2);
  for (const [index, name] of names.entries()) {
    cluster.ok({
      type: "createVolume",
      name,
      uuid: uuid(100 + index),
      sizeBytes: 2 ** 30,
      copies: 1,
      degradedWrites: true,
    });
  }
  cluster.ok({ type: "setInitiator", name: prover, chap: chapOf(1) });
  cluster.ok({ type: "setInitiator", name: namely, chap: null });
  return cluster;
}

function allow(cluster: TestCluster, name: string, initiator: string, lun: number | null = null) {
  return cluster.ok({ type: "allowVolume", name, initiator, lun });
}

/**
 * The access rule of volume "disk" for each of the three hosts, at a loopback and another portal.
 */
function accessRules(cluster: TestCluster): [AccessRule, AccessRule][] {
  const volume = cluster.state.volumes.disk!;
  return [prover, namely, stranger].map((initiator) => [
    accessRule(cluster.state, volume, { initiator, loopback: true }),
    accessRule(cluster.state, volume, { initiator, loopback: false }),
  ]);
}

test("a new volume is open to all hosts at loopback portals, and to none elsewhere", () => {
  const all: [AccessRule, AccessRule] = ["unproven", "refused"];
  assert.deepEqual(accessRules(clusterWith("disk")), [all, all, all]);
});

test("only hosts on the access list may use a volume, with CHAP if they have it", () => {
  const cluster = clusterWith("disk");
  allow(cluster, "disk", prover);
  const none: [AccessRule, AccessRule] = ["refused", "refused"];
  assert.deepEqual(accessRules(cluster), [["proven", "proven"], none, none]);
  allow(cluster, "disk", namely);
  assert.deepEqual(accessRules(cluster), [["proven", "proven"], ["unproven", "refused"], none]);
});

test("any host may use an open volume, but a listed host with CHAP must authenticate", () => {
  const cluster = clusterWith("disk");
  cluster.ok({ type: "openVolume", name: "disk", open: true });
  const all: [AccessRule, AccessRule] = ["unproven", "unproven"];
  assert.deepEqual(accessRules(cluster), [all, all, all]);
  allow(cluster, "disk", prover);
  assert.deepEqual(accessRules(cluster), [["proven", "proven"], all, all]);
});

test("removing the last host from a volume's access list does not open it to others", () => {
  const cluster = clusterWith("disk");
  allow(cluster, "disk", namely);
  cluster.ok({ type: "denyVolume", name: "disk", initiator: namely });
  const none: [AccessRule, AccessRule] = ["refused", "refused"];
  assert.deepEqual(accessRules(cluster), [none, none, none]);
  cluster.ok({ type: "openVolume", name: "disk", open: true });
  cluster.ok({ type: "openVolume", name: "disk", open: false });
  assert.deepEqual(accessRules(cluster), [none, none, none]);
  cluster.ok({ type: "allowLoopback", name: "disk" });
  const all: [AccessRule, AccessRule] = ["unproven", "refused"];
  assert.deepEqual(accessRules(cluster), [all, all, all]);
  assert.equal(cluster.refused({ type: "allowLoopback", name: "disk" }), "no_change");
  allow(cluster, "disk", prover);
  assert.equal(cluster.refused({ type: "allowLoopback", name: "disk" }), "not_now");
});

test("the cluster-wide target shows a host only the LUNs that it may use, in order", () => {
  const cluster = clusterWith("disk", "other", "third");
  allow(cluster, "disk", prover, 7);
  allow(cluster, "other", prover, 0);
  allow(cluster, "third", prover);
  allow(cluster, "other", namely, 3);
  const luns = (initiator: string, loopback: boolean) =>
    [...commonLuns(cluster.state, { initiator, loopback })].map(([lun, { name }]) => [lun, name]);
  assert.deepEqual(luns(prover, false), [
    [0, "other"],
    [7, "disk"],
  ]);
  assert.deepEqual(luns(namely, true), [[3, "other"]]);
  assert.deepEqual(luns(namely, false), []);
  assert.deepEqual(luns(stranger, true), []);
});

test("a host cannot have two volumes at one LUN, but two hosts can", () => {
  const cluster = clusterWith("disk", "other");
  allow(cluster, "disk", prover, 1);
  const again = { type: "allowVolume", name: "other", initiator: prover, lun: 1 } as const;
  assert.equal(cluster.refused(again), "taken");
  allow(cluster, "other", namely, 1);
  allow(cluster, "disk", prover, 2);
  allow(cluster, "other", prover, 1);
  const same = { type: "allowVolume", name: "other", initiator: prover, lun: 1 } as const;
  assert.equal(cluster.refused(same), "no_change");
  assert.equal(cluster.refused({ ...same, name: uuid(101) }), "no_change");
});

test("access commands are refused for an unknown host or volume", () => {
  const cluster = clusterWith("disk");
  const rest = { name: "disk", initiator: stranger, lun: null };
  assert.equal(cluster.refused({ type: "allowVolume", ...rest }), "unknown");
  assert.equal(cluster.refused({ type: "denyVolume", ...rest }), "unknown");
  assert.equal(cluster.refused({ type: "removeInitiator", name: stranger }), "unknown");
  const nowhere = { name: "nowhere", initiator: prover, lun: null };
  assert.equal(cluster.refused({ type: "allowVolume", ...nowhere }), "unknown");
  assert.equal(cluster.refused({ type: "openVolume", name: "nowhere", open: true }), "unknown");
  assert.equal(cluster.refused({ type: "openVolume", name: "disk", open: false }), "no_change");
});

test("a host can be removed only after it was denied all its volumes", () => {
  const cluster = clusterWith("disk");
  allow(cluster, "disk", prover);
  assert.equal(cluster.refused({ type: "removeInitiator", name: prover }), "not_now");
  cluster.ok({ type: "denyVolume", name: "disk", initiator: prover });
  cluster.ok({ type: "removeInitiator", name: prover });
  assert.deepEqual(Object.keys(cluster.state.initiators), [namely]);
});

test("a CHAP secret cannot serve two hosts, or both directions (RFC 7143 §9.2.1)", () => {
  const cluster = clusterWith("disk");
  const set = (name: string, chap: ChapRecord) =>
    ({ type: "setInitiator", name, chap, replace: true }) as const;
  assert.equal(cluster.refused(set(stranger, chapOf(1))), "bad_value");
  assert.equal(cluster.refused(set(stranger, chapOf(5, 5))), "bad_value");
  assert.equal(cluster.refused(set(stranger, chapOf(5, 1))), "bad_value");
  cluster.ok(set(stranger, chapOf(5, 6)));
  assert.equal(cluster.refused(set(namely, chapOf(6))), "bad_value");
  // A host whose credentials are replaced may keep its secret.
  cluster.ok(set(stranger, chapOf(5, 7)));
  assert.equal(cluster.refused({ type: "setDiscoveryChap", chap: chapOf(7) }), "bad_value");
  cluster.ok({ type: "setDiscoveryChap", chap: chapOf(8) });
  cluster.ok({ type: "setDiscoveryChap", chap: chapOf(8) });
  assert.equal(cluster.refused(set(namely, chapOf(8))), "bad_value");
});

test("a host's credentials are overwritten only with `replace`", () => {
  const cluster = clusterWith("disk");
  const again = { type: "setInitiator", name: prover, chap: null } as const;
  assert.equal(cluster.refused(again), "taken");
  cluster.ok({ ...again, replace: true });
  assert.equal(cluster.state.initiators![prover]!.chap, null);
});

test("at the limit of hosts, a new host is refused but an existing one can be replaced", () => {
  const cluster = new TestCluster(1);
  const names = Array.from(
    { length: limits.hosts.max - 1 },
    (_, at) => `iqn.2026-11.example:${at}`,
  );
  const initiators = Object.fromEntries(names.map((name) => [name, { name, chap: null }]));
  cluster.state = { ...cluster.state, initiators };
  cluster.ok({ type: "setInitiator", name: "iqn.2026-11.example:last", chap: null });
  const more = { type: "setInitiator", name: stranger, chap: null } as const;
  assert.equal(cluster.refused(more), "limit");
  const known = { type: "setInitiator", name: "iqn.2026-11.example:0", chap: chapOf(1) } as const;
  cluster.ok({ ...known, replace: true });
});

test("discovery requires the discovery CHAP credentials if set, and else the host's own", () => {
  const cluster = clusterWith("disk");
  const asks = (initiator: string, loopback: boolean) =>
    discoveryProof(cluster.state, { initiator, loopback });
  assert.deepEqual([asks(prover, true), asks(prover, false)], ["own", "own"]);
  assert.deepEqual([asks(stranger, true), asks(stranger, false)], ["none", "unknown"]);
  cluster.ok({ type: "openVolume", name: "disk", open: true });
  assert.equal(asks(stranger, false), "none", "what is open to all may be found by all");
  cluster.ok({ type: "setDiscoveryChap", chap: chapOf(9) });
  assert.deepEqual([asks(prover, true), asks(stranger, false)], ["discovery", "discovery"]);
  cluster.ok({ type: "setDiscoveryChap", chap: null });
  assert.equal(asks(prover, true), "own");
  assert.equal(cluster.refused({ type: "setDiscoveryChap", chap: null }), "no_change");
});

test("loopback addresses are recognised, and similar host names are not", () => {
  for (const host of ["127.0.0.1", "127.1.2.3", "::1", "localhost"]) assert.ok(isLoopback(host));
  for (const host of ["0.0.0.0", "::", "10.0.0.1", "127.0.0.1.example", "localhost.example"]) {
    assert.ok(!isLoopback(host), host);
  }
});

test("only a draining brick redirects initiators, and spreads them over bricks that are up", () => {
  const cluster = new TestCluster(3);
  const hosts = Array.from({ length: 20 }, (_, at) => `iqn.2026-11.example:${at}`);
  const targetsOf = (brick: number) =>
    [...new Set(hosts.map((host) => redirectTarget(cluster.state, brick, host)))].sort();
  assert.deepEqual(targetsOf(2), [null]);
  cluster.ok({ type: "drainBrick", number: 2, drain: true });
  assert.deepEqual(targetsOf(2), ["10.0.0.1:2", "10.0.0.3:2"]);
  assert.deepEqual(targetsOf(1), [null]);
  cluster.down(3);
  assert.deepEqual(targetsOf(2), ["10.0.0.1:2"]);
  cluster.down(1);
  assert.deepEqual(targetsOf(2), [null]);
});

test("a volume cannot take the name of the cluster-wide iSCSI target", () => {
  const cluster = new TestCluster(1);
  const volume = { sizeBytes: 2 ** 30, copies: 1, degradedWrites: true, uuid: uuid(5) };
  const name = `cluster-${cluster.state.clusterId.slice(0, 8)}`;
  assert.equal(cluster.refused({ type: "createVolume", name, ...volume }), "taken");
});
