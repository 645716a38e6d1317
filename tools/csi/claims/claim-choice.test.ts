import assert from "node:assert/strict";
import { test } from "node:test";
import { newestOfClaims, ofOneCluster, refuseMixedInstants, refuseStale } from "./claim-choice.ts";

function backup(claim: string, name: string, day: number, clusterId = "old") {
  const at = new Date(Date.UTC(2026, 0, day)).toISOString();
  const labels = { "kubernetes/claim": claim };
  return { name, labels, at, clusterId, uuid: `${clusterId} ${name}` };
}

test("a claim gets its newest backup, unless another of its volumes has a recent one", () => {
  const all = [backup("db", "first", 6), backup("db", "second", 9), backup("db", "second", 8)];
  assert.deepEqual(newestOfClaims(all), [all[1]]);
  assert.throws(() => newestOfClaims([...all, backup("db", "first", 7)]), /second.*\n.*first/);
});

test("a restored volume is a rival of its original, although it has the same name", () => {
  const original = backup("db", "a", 8);
  const restored = { ...backup("db", "a", 9), uuid: "restored" };
  assert.throws(() => newestOfClaims([original, restored]), /\(restored\).*\n.*\(old a\)/);
});

test("claims whose last run was interrupted are not restored to different instants unasked", () => {
  const check = (...all: ReturnType<typeof backup>[]) =>
    refuseMixedInstants(newestOfClaims(all), all);
  const ofTwo = (claim: string, day: number) => ({ ...backup(claim, claim, day), volumeCount: 2 });
  const whole = [7, 8].flatMap((day) => [ofTwo("db", day), ofTwo("wal", day)]);
  check(...whole);
  check(...whole, backup("db", "db", 9));
  check(ofTwo("db", 9), ofTwo("wal", 8));
  assert.throws(() => check(...whole, ofTwo("db", 9)), /--at 2026-01-08T00:00:00.000Z/);
});

test("a claim whose backups ended long before the others' needs a decision", () => {
  const recent = [backup("db", "a", 9), backup("mail", "b", 7)];
  refuseStale(recent);
  assert.throws(() => refuseStale([...recent, backup("gone", "c", 6)]), /--since.*\n {2}gone.*$/);
});

test("backups of two clusters need a decision, unless one still has its volumes", () => {
  const all = [backup("db", "a", 9, "new"), backup("db", "a", 8)];
  assert.throws(() => ofOneCluster(all, []), /--cluster:\n {2}new.*\n {2}old/);
  assert.deepEqual(ofOneCluster(all, ["new a"]), [all[1]]);
});
