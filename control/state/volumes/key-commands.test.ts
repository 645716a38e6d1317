import assert from "node:assert/strict";
import { test } from "node:test";
import { isRetired, keepersNeeded, liveKeys, wantedKey } from "../../../brick/crypt/key-domains.ts";
import { domainOfName, keyFileName, shortDomainMax } from "../../../brick/crypt/key-file.ts";
import { GiB } from "../../../brick/sizes.ts";
import type { Command } from "../commands.ts";
import { limits } from "../limits/limits.ts";
import { deletion, TestCluster } from "../testing/test-cluster.ts";
import { pendingKeyLifeMs } from "./pending-keys.ts";

const uuid = "ab".repeat(16);
const check = "12".repeat(16);
const nexus = { initiatorPort: "iqn.2026-11.example:a,i,0x00023d000001", targetPort: 1 };

function create(keyDomain?: number, of = uuid): Command {
  return {
    type: "createVolume",
    name: `disk-${of.slice(0, 2)}`,
    uuid: of,
    sizeBytes: GiB,
    copies: 2,
    degradedWrites: true,
    ...(keyDomain !== undefined && { keyDomain }),
  };
}

const reserve = (of = uuid): Command => ({ type: "reserveKeyDomain", uuid: of, check });
const erase = {
  type: "sanitizeStart",
  nexus,
  allowUnrestrictedExit: true,
  method: "crypto",
} as const;

function started(): TestCluster {
  const cluster = new TestCluster(3);
  if (Object.values(cluster.state.bricks).some((brick) => brick.isPowerInDoubt)) {
    cluster.ok({ type: "ruleOutPowerLoss" });
  }
  return cluster;
}

test("a key number is never reused, and a volume can take only the key reserved for it", () => {
  const cluster = started();
  assert.equal(cluster.ok(reserve()), 1);
  assert.equal(cluster.ok(reserve("cd".repeat(16))), 2);
  assert.equal(cluster.refused(create(2)), "stale");
  assert.equal(cluster.refused(create(3)), "stale");
  cluster.ok(create(1));
  const { keyDomain, keyCheck } = cluster.state.volumes["disk-ab"]!;
  assert.deepEqual([keyDomain, keyCheck], [1, check]);
  assert.deepEqual(liveKeys(cluster.state), [{ domain: 1, uuid, check }]);
  assert.equal(wantedKey(cluster.state, 2)!.uuid, "cd".repeat(16));
  assert.equal(cluster.ok(reserve()), 3);
});

test("expired and destroyed keys are retired, but never-assigned key numbers are not", () => {
  const cluster = started();
  cluster.ok(reserve());
  cluster.ok(reserve("cd".repeat(16)));
  cluster.ok(create(1));
  assert.deepEqual(
    [1, 2, 3].map((domain) => isRetired(cluster.state, domain)),
    [false, false, false],
  );
  cluster.ok({ type: "advanceTime", toMs: cluster.state.clusterTimeMs + pendingKeyLifeMs });
  assert.deepEqual(
    [1, 2, 3].map((domain) => isRetired(cluster.state, domain)),
    [false, true, false],
  );
  assert.equal(cluster.refused(create(2, "cd".repeat(16))), "stale");
  cluster.ok(deletion(uuid, 1000));
  assert.equal(isRetired(cluster.state, 1), false, "the volume can be restored");
  cluster.ok({ type: "destroyVolume", uuid, why: "asked" });
  assert.equal(isRetired(cluster.state, 1), true);
});

test("only a cryptographic erase rekeys a volume, and it cannot end before the rekey", () => {
  const cluster = started();
  cluster.ok(reserve());
  cluster.ok(create(1));
  cluster.ok(reserve());
  assert.equal(cluster.refused({ type: "rekeyVolume", uuid, keyDomain: 2 }), "no_change");
  cluster.ok({ type: "changeUnit", uuid, change: erase });
  const sanitize = () => cluster.state.units![uuid]!.sanitize;
  cluster.ok({ type: "changeUnit", uuid, change: { type: "sanitizeEnd", ok: true } });
  assert.equal(sanitize()?.state, "running");
  assert.equal(cluster.refused({ type: "rekeyVolume", uuid, keyDomain: 1 }), "stale");
  cluster.ok({ type: "rekeyVolume", uuid, keyDomain: 2 });
  assert.equal(sanitize()?.retiredKey, 1);
  assert.equal(isRetired(cluster.state, 1), true);
  cluster.ok(reserve());
  assert.equal(cluster.refused({ type: "rekeyVolume", uuid, keyDomain: 3 }), "no_change");
  cluster.ok({ type: "changeUnit", uuid, change: { type: "sanitizeEnd", ok: true } });
  assert.equal(sanitize(), null);
  assert.equal(cluster.state.volumes["disk-ab"]!.keyDomain, 2);
});

test("a cryptographic erase of an unencrypted volume changes nothing", () => {
  const cluster = started();
  cluster.ok(create());
  cluster.ok({ type: "changeUnit", uuid, change: erase });
  assert.equal(cluster.state.units[uuid], undefined);
  assert.equal("keyDomain" in cluster.state.volumes["disk-ab"]!, false);
});

test("key numbers go beyond 16 bits, and skip the short domains of keys that exist", () => {
  const cluster = started();
  cluster.ok(create(cluster.ok(reserve())));
  cluster.ok(reserve());
  cluster.state = { ...cluster.state, keyDomainNext: shortDomainMax };
  assert.equal(cluster.ok(reserve()), shortDomainMax);
  assert.equal(cluster.ok(reserve()), shortDomainMax + 3);
  assert.equal(domainOfName(keyFileName(2 ** 40)), 2 ** 40);
});

test("a forced quorum leaps over the key numbers that the lost voters may have skipped", () => {
  const cluster = started();
  cluster.ok({ type: "expelBricks", bricks: [2, 3] });
  assert.ok(cluster.ok(reserve()) > limits.volumes.max);
});

test("a new key must be stored on a majority of bricks, and on as many as there are copies", () => {
  const needed = [1, 2, 3, 4, 5, 7].map((count) => keepersNeeded(count, 2));
  assert.deepEqual(needed, [1, 2, 2, 3, 3, 4]);
  assert.equal(keepersNeeded(5, 4), 4);
  assert.equal(keepersNeeded(3, 4), 3);
});
