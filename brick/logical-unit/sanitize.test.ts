import assert from "node:assert/strict";
import { test } from "node:test";
import { key, nexusOf, TestUnit } from "./testing/test-unit.ts";

const nexus = nexusOf("a", 1);
const holder = nexusOf("b", 1);

function start(unit: TestUnit, allowUnrestrictedExit: boolean) {
  return unit.change({ type: "sanitizeStart", nexus, allowUnrestrictedExit, method: "block" });
}

function exitFailure(unit: TestUnit) {
  return unit.change({ type: "sanitizeExitFailure", nexus });
}

test("a sanitize refuses a second start, records its progress, and completes", () => {
  const unit = new TestUnit();
  assert.equal(start(unit, false), "done");
  assert.equal(start(unit, false), "sanitizing");
  assert.equal(exitFailure(unit), "sanitizing");
  unit.change({ type: "sanitizeProgress", progress: 30_000 });
  unit.change({ type: "sanitizeProgress", progress: 20_000 });
  assert.deepEqual(unit.record.sanitize, {
    state: "running",
    progress: 30_000,
    allowUnrestrictedExit: false,
    method: "block",
  });
  unit.change({ type: "sanitizeEnd", ok: true });
  assert.equal(unit.record.sanitize, null);
  const { record } = unit;
  unit.change({ type: "sanitizeProgress", progress: 1 });
  unit.change({ type: "sanitizeEnd", ok: false });
  assert.equal(unit.record, record, "a late word of its runner is void");
});

test("after a failure in restricted mode, only a sanitize in that mode is allowed", () => {
  const unit = new TestUnit();
  start(unit, false);
  unit.change({ type: "sanitizeEnd", ok: false });
  assert.equal(unit.record.sanitize?.state, "failed");
  assert.equal(exitFailure(unit), "invalid_field");
  assert.equal(start(unit, true), "invalid_field");
  assert.equal(start(unit, false), "done");
  assert.equal(unit.record.sanitize?.state, "running");
});

test("EXIT FAILURE MODE clears a sanitize that failed in unrestricted mode", () => {
  const unit = new TestUnit();
  start(unit, true);
  unit.change({ type: "sanitizeEnd", ok: false });
  assert.equal(exitFailure(unit), "done");
  assert.equal(unit.record.sanitize, null);
  assert.equal(exitFailure(unit), "done", "without a failure there is nothing to leave");
});

test("SANITIZE is refused if a reservation forbids the nexus to write", () => {
  const unit = new TestUnit().register(holder);
  unit.out(holder, "reserve", { key: key(1), reservation: 5 });
  assert.equal(start(unit, false), "reservation_conflict");
  assert.equal(exitFailure(unit), "reservation_conflict");
  assert.equal(unit.record.sanitize, null);
});
