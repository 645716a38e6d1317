import assert from "node:assert/strict";
import { test } from "node:test";
import { type SplitInputs, SplitWalk } from "./split-walk.ts";

const short: SplitInputs = {
  nowMs: 0,
  slack: 0.1,
  isShort: true,
  marked: 5,
  hiddenByHostsBytes: 0,
  headroomBytes: 1600,
};

/** Returns a SplitWalk whose first scan found `foundBytes` of dead data in live chunks. */
function walked(foundBytes: number, sight = short): SplitWalk {
  const walk = new SplitWalk(0, 0);
  walk.begin(sight);
  if (foundBytes > 0) walk.noteFound(foundBytes);
  walk.advance(null);
  return walk;
}

test("overwrites raise the estimate of reclaimable bytes at once, and a scan corrects it", () => {
  const walk = walked(100);
  assert.equal(walk.hiddenBytes(40), 140);
  walk.begin({ ...short, hiddenByHostsBytes: 40 });
  walk.noteFound(90);
  walk.noteFreed(30);
  assert.equal(walk.hiddenBytes(45), 115);
  walk.advance(null);
  assert.equal(walk.hiddenBytes(45), 65);
});

test("a new primary caps its estimate of reclaimable bytes until its first scan ends", () => {
  const walk = new SplitWalk(5000, 200);
  walk.begin({ ...short, hiddenByHostsBytes: 5000 });
  assert.equal(walk.hiddenBytes(5010), 210);
  walk.noteFound(70);
  walk.advance(null);
  assert.equal(walk.hiddenBytes(5010), 80);
});

test("when space is short, a GC round, more overwrites or less free space start a scan", () => {
  const walk = walked(100);
  walk.noteChange();
  const later = { ...short, nowMs: 1000 };
  assert.equal(walk.isDue({ ...later, hiddenByHostsBytes: 99 }), false);
  for (const news of [{ hiddenByHostsBytes: 100 }, { marked: 6 }, { slack: 0.08 }]) {
    assert.ok(walk.isDue({ ...later, ...news }), JSON.stringify(news));
  }
});

test("with ample space, a changed shard is scanned rarely and an unchanged one never", () => {
  const atEase = { ...short, slack: 0.5, isShort: false };
  const walk = walked(0, atEase);
  assert.equal(walk.isDue({ ...atEase, nowMs: 86_400_000, marked: 9 }), false);
  walk.noteChange();
  assert.equal(walk.isDue({ ...atEase, nowMs: 60_000 }), false);
  assert.ok(walk.isDue({ ...atEase, nowMs: 600_000 }));
});
