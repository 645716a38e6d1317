import assert from "node:assert/strict";
import { test } from "node:test";
import { levelRefusal } from "../../../brick/rpc/feature-level.ts";
import type { Keepalive } from "../../membership/keepalive.ts";
import { identityMismatch } from "../../membership/membership.ts";
import { facts, TestCluster, uuid } from "../testing/test-cluster.ts";
import { noHealth } from "./brick-commands.ts";
import { bricksBelowLevel, levelTooLow } from "./levels.ts";

function keepalive(number: number, boot: number, newest: number, oldest = 1): Keepalive {
  const base = { sentMs: 0, usedBytes: 0, full: false, cut: false, discarded: false, shards: [] };
  const levels = { oldest, newest };
  return { ...base, ...facts(number, boot), clusterId: uuid(999), levels, health: noHealth };
}

const atFirstLevel = () => new TestCluster(3, 4, 1, 0, 1);
const raise = { type: "raiseLevel", expect: 1 } as const;

/** The bricks that keep the cluster from level 2, if bricks 1, 2... report these newest levels. */
function blockers({ state }: TestCluster, ...newest: number[]) {
  const reports = newest.map((level, at) => [at + 1, keepalive(at + 1, 1, level)] as const);
  return bricksBelowLevel(state, new Map(reports), 2);
}

test("the feature level rises once every brick has reported support for the next", () => {
  const cluster = atFirstLevel();
  assert.deepEqual(blockers(cluster, 2, 2, 1), [3]);
  assert.deepEqual(blockers(cluster, 2, 2, 2), []);
  cluster.ok(raise);
  assert.equal(cluster.state.level, 2);
  assert.equal(cluster.refused(raise), "stale");
});

test("a brick that is down blocks a feature level upgrade until it is declared lost", () => {
  const cluster = atFirstLevel();
  cluster.down(3);
  assert.deepEqual(blockers(cluster, 2, 2), [3]);
  cluster.ok({ type: "brickFailed", number: 3 });
  assert.deepEqual(blockers(cluster, 2, 2), []);
});

test("a brick that does not support the cluster's feature level is refused with advice", () => {
  const cluster = atFirstLevel();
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
  const cluster = atFirstLevel();
  const later = new Map([["setRebalance", 2]]);
  const command = { type: "setRebalance", mode: "on" } as const;
  assert.match(levelTooLow(cluster.state, command, later)!, /^setRebalance needs feature level 2/);
  assert.equal(levelTooLow(cluster.state, raise, later), null);
  cluster.ok(raise);
  assert.equal(levelTooLow(cluster.state, command, later), null);
});
