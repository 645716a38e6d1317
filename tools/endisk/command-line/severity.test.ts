import assert from "node:assert/strict";
import { test } from "node:test";
import { severityOf, withSeverity } from "./severity.ts";

test("damage is an error, a shortage a warning, and a host's name neither", () => {
  assert.equal(severityOf("log: segment 3 is damaged from 0 to 4096"), "error");
  assert.equal(severityOf("index: the file system has no space, checkpoints wait"), "warning");
  assert.equal(severityOf("log: there is space again"), "info");
  assert.equal(severityOf("iscsi: iqn.2026-01.org:failed (10.0.0.9:4711) enters iqn.a"), "info");
});

test("every line of a stack trace gets the severity", () => {
  assert.equal(withSeverity("failed\n  at f", "error"), "<3>failed\n<3>  at f");
});
