import assert from "node:assert/strict";
import { test } from "node:test";
import { downScanMs, PinWalk, retryMs } from "./pin-walk.ts";

/** Runs one scan of a shard whose pinned brick lacks `lackedBytes` of the volume. */
function scan(walk: PinWalk, nowMs: number, lackedBytes: number, isPinOpen = true): void {
  assert.ok(walk.isDue(nowMs) && !walk.isFetching);
  walk.begin(0);
  walk.note("disk", 1000, true, isPinOpen);
  if (lackedBytes > 0) walk.note("disk", lackedBytes, false, isPinOpen);
  walk.finish(nowMs);
}

test("a pinned copy is complete once a scan finds nothing missing", () => {
  const walk = new PinWalk();
  walk.setGoal("view 1");
  assert.equal(walk.shareOf("disk"), null);
  assert.equal(walk.isComplete("disk"), false, "nobody has looked yet");
  scan(walk, 0, 300);
  assert.deepEqual(walk.shareOf("disk"), { doneBytes: 1000, leftBytes: 300 });
  assert.ok(walk.isFetching && walk.isDue(0));
  walk.begin(0);
  walk.noteFetched(["disk"], 300, true);
  walk.finish(10);
  scan(walk, 10, 0);
  assert.ok(walk.isComplete("disk"));
  assert.equal(walk.isDue(1e12), false, "there is nothing left to do");
  walk.setGoal("view 2");
  assert.equal(walk.isComplete("disk"), false, "another brick may have led the shard meanwhile");
  assert.ok(walk.isDue(20));
});

test("a failed fetch is retried after a delay", () => {
  const walk = new PinWalk();
  walk.setGoal("view 1");
  scan(walk, 0, 300);
  walk.begin(0);
  walk.noteFetched(["disk"], 300, false);
  walk.finish(0);
  assert.equal(walk.isDue(retryMs - 1), false);
  scan(walk, retryMs, 300);
  assert.ok(walk.isFetching);
});

test("the scan for missing chunks is repeated if a write skipped the pinned brick", () => {
  const walk = new PinWalk();
  walk.setGoal("view 1");
  walk.begin(0);
  walk.noteMissed("disk", true, 0);
  walk.finish(0);
  assert.equal(walk.isComplete("disk"), false);
  scan(walk, retryMs, 0);
  assert.ok(walk.isComplete("disk"));
  walk.noteMissed("disk", true, 50_000);
  assert.equal(walk.isComplete("disk"), false);
  scan(walk, 50_000 + retryMs, 0);
  assert.ok(walk.isComplete("disk"));
});

test("a pinned copy stays incomplete during the scan for a write that skipped it", () => {
  const walk = new PinWalk();
  walk.setGoal("view 1");
  scan(walk, 0, 0);
  walk.noteMissed("disk", true, 0);
  walk.begin(retryMs);
  assert.equal(walk.isComplete("disk"), false);
});

test("while the pinned brick is down, scans are rare and nothing is fetched", () => {
  const walk = new PinWalk();
  walk.setGoal("view 1");
  scan(walk, 0, 300, false);
  assert.equal(walk.isFetching, false);
  assert.deepEqual(walk.shareOf("disk"), { doneBytes: 1000, leftBytes: 300 });
  walk.noteMissed("disk", false, 1000);
  assert.equal(walk.isDue(downScanMs - 1), false);
  scan(walk, downScanMs, 600, false);
});
