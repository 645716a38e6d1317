import assert from "node:assert/strict";
import { test } from "node:test";
import { awayLookMs, PinWalk, retryMs } from "./pin-walk.ts";

/** One walk over a shard whose pinned brick lacks that much of the volume. */
function survey(walk: PinWalk, nowMs: number, lackedBytes: number, isPinOpen = true): void {
  assert.ok(walk.isDue(nowMs) && !walk.isFetching);
  walk.begin();
  walk.note("disk", 1000, true, isPinOpen);
  if (lackedBytes > 0) walk.note("disk", lackedBytes, false, isPinOpen);
  walk.finish(nowMs);
}

test("a pinned brick is complete once a survey has found everything there", () => {
  const walk = new PinWalk();
  walk.setPurpose("view 1");
  assert.equal(walk.shareOf("disk"), null);
  assert.equal(walk.isComplete("disk"), false, "nobody has looked yet");
  survey(walk, 0, 300);
  assert.deepEqual(walk.shareOf("disk"), { doneBytes: 1000, leftBytes: 300 });
  assert.ok(walk.isFetching && walk.isDue(0));
  walk.noteFetched(["disk"], 300, true);
  walk.finish(10);
  survey(walk, 10, 0);
  assert.ok(walk.isComplete("disk"));
  assert.equal(walk.isDue(1e12), false, "there is nothing left to do");
  walk.setPurpose("view 2");
  assert.equal(walk.isComplete("disk"), false, "another brick may have led the shard meanwhile");
  assert.ok(walk.isDue(20));
});

test("what could not be fetched is tried again after a while", () => {
  const walk = new PinWalk();
  walk.setPurpose("view 1");
  survey(walk, 0, 300);
  walk.noteFetched(["disk"], 300, false);
  walk.finish(0);
  assert.equal(walk.isDue(retryMs - 1), false);
  survey(walk, retryMs, 300);
  assert.ok(walk.isFetching);
});

test("a survey that may have passed a new entry is repeated", () => {
  const walk = new PinWalk();
  walk.setPurpose("view 1");
  walk.begin();
  walk.noteMissed("disk", true, 0);
  walk.finish(0);
  assert.equal(walk.isComplete("disk"), false);
  survey(walk, retryMs, 0);
  assert.ok(walk.isComplete("disk"));
  walk.noteMissed("disk", true, 50_000);
  assert.equal(walk.isComplete("disk"), false);
  survey(walk, 50_000 + retryMs, 0);
  assert.ok(walk.isComplete("disk"));
});

test("while the pinned brick is away, what it lacks is only counted, and rarely", () => {
  const walk = new PinWalk();
  walk.setPurpose("view 1");
  survey(walk, 0, 300, false);
  assert.equal(walk.isFetching, false);
  assert.deepEqual(walk.shareOf("disk"), { doneBytes: 1000, leftBytes: 300 });
  walk.noteMissed("disk", false, 1000);
  assert.equal(walk.isDue(awayLookMs - 1), false);
  survey(walk, awayLookMs, 600, false);
});
