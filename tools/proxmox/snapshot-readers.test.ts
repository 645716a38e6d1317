import assert from "node:assert/strict";
import { test } from "node:test";
import { isAbandoned, readerGraceMs, withReader } from "./snapshot-readers-io.ts";

/** Above the kernel's highest process id. */
const endedPid = 2 ** 23;
const laterMs = readerGraceMs + 1;

test("a snapshot's device is abandoned some time after all tasks that activated it have ended", () => {
  const ofEndedTask = withReader({ snapshot: "s" }, endedPid, 0);
  assert.equal(isAbandoned(ofEndedTask, readerGraceMs), false);
  assert.equal(isAbandoned(ofEndedTask, laterMs), true);
  const ofBoth = withReader(withReader({ snapshot: "s" }, process.pid, 0), endedPid, 0);
  assert.equal(isAbandoned(ofBoth, laterMs), false);
});

test("a disk's own device is never abandoned", () => {
  assert.equal(isAbandoned({}, laterMs), false);
});
