import assert from "node:assert/strict";
import { test } from "node:test";
import { ZeroFillPace } from "./zero-fill-pace.ts";

const quiet = { isRead: false };

test("zeroing pauses longer when other I/O slows the disk down", () => {
  const rest = new ZeroFillPace();
  assert.equal(rest.restMsAfter(2, quiet), 16);
  assert.ok(Math.abs(rest.restMsAfter(6, quiet) - 9 * 16) < 5);
  assert.equal(rest.restMsAfter(1000, quiet), 250);
  assert.ok(rest.restMsAfter(0, quiet) > 0);
});

test("zeroing pauses at least 10 ms if the log is being read, even on a fast disk", () => {
  const rest = new ZeroFillPace();
  assert.equal(rest.restMsAfter(0.5, { isRead: true }), 10);
  assert.ok(Math.abs(rest.restMsAfter(2, { isRead: true }) - 64) < 1);
  assert.equal(rest.restMsAfter(1000, { isRead: true }), 250);
});

test("zeroing adapts gradually to a disk that has become slower", () => {
  const rest = new ZeroFillPace();
  rest.restMsAfter(1, quiet);
  for (let slice = 0; slice < 400; slice += 1) rest.restMsAfter(4, quiet);
  assert.equal(rest.restMsAfter(4, quiet), 32);
});
