import assert from "node:assert/strict";
import { test } from "node:test";
import { levelRefusal } from "../../brick/rpc/feature-level.ts";
import type { Keepalive } from "../membership/keepalive.ts";
import {
  createTracker,
  defaultTiming,
  identityMismatch,
  recordKeepalive,
} from "../membership/membership.ts";
import { noHealth } from "./brick-commands.ts";
import { levelCommand, levelTooLow } from "./levels.ts";
import { facts, TestCluster, uuid } from "./testing/test-cluster.ts";

function keepalive(number: number, boot: number, newest: number, oldest = 1): Keepalive {
  const base = { sentMs: 0, usedBytes: 0, full: false, cut: false, discarded: false, shards: [] };
  const levels = { oldest, newest };
  return { ...base, ...facts(number, boot), clusterId: uuid(999), levels, health: noHealth };
}

function scene() {
  const cluster = new TestCluster(3);
  const tracker = createTracker(defaultTiming, 0, { brick: 99, boot: 1 });
  const say = (number: number, newest: number, boot = 1) =>
    recordKeepalive(tracker, number, keepalive(number, boot, newest), 0);
  return { cluster, tracker, say, next: () => levelCommand(tracker, cluster.state) };
}

const raise = { type: "raiseLevel", expect: 1 } as const;

test("the feature level rises once every brick has reported support for the next", () => {
  const { say, next, cluster } = scene();
  say(1, 2);
  say(2, 2);
  assert.equal(next(), null, "brick 3 was not heard");
  say(3, 1);
  assert.equal(next(), null, "brick 3 does not know it");
  cluster.announce(3, 2);
  assert.equal(next(), null, "brick 3 has started anew, and was not heard since");
  say(3, 2, 2);
  assert.deepEqual(next(), raise);
  cluster.ok(raise);
  assert.equal(cluster.state.level, 2);
  assert.equal(next(), null);
  assert.equal(cluster.refused(raise), "stale");
});

test("a brick that is down blocks a feature level upgrade until it is declared lost", () => {
  const { say, next, cluster } = scene();
  for (const number of [1, 2, 3]) say(number, 2);
  cluster.down(3);
  assert.equal(next(), null);
  cluster.ok({ type: "brickFailed", number: 3 });
  assert.deepEqual(next(), raise);
});

test("a brick that does not support the cluster's feature level is refused with advice", () => {
  const { cluster } = scene();
  assert.equal(identityMismatch(cluster.state, 1, keepalive(1, 1, 1)), null);
  cluster.ok(raise);
  assert.equal(identityMismatch(cluster.state, 1, keepalive(1, 1, 2)), null);
  const old =
    /^brick 1 is refused: it knows feature levels up to 1, and the cluster is at level 2, .* run a newer build on it$/;
  assert.match(identityMismatch(cluster.state, 1, keepalive(1, 1, 1))!, old);
  assert.match(identityMismatch(cluster.state, 1, keepalive(1, 1, 4, 3))!, /from 3 on/);
  assert.equal(levelRefusal(3, { oldest: 3, newest: 4 }), null);
});

test("a command is refused until the cluster has reached its feature level", () => {
  const { cluster } = scene();
  const later = new Map([["setRebalance", 2]]);
  const command = { type: "setRebalance", mode: "on" } as const;
  assert.match(levelTooLow(cluster.state, command, later)!, /^setRebalance needs feature level 2/);
  assert.equal(levelTooLow(cluster.state, raise, later), null);
  cluster.ok(raise);
  assert.equal(levelTooLow(cluster.state, command, later), null);
});
