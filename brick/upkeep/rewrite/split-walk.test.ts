import assert from "node:assert/strict";
import { test } from "node:test";
import { type SplitInputs, SplitWalk } from "./split-walk.ts";

const short: SplitInputs = {
  slack: 0.1,
  isShort: true,
  marked: 5,
  hiddenByHostsBytes: 0,
  headroomBytes: 1600,
};

/** What the walks of a test see. */
let inputs = short;

/** Returns a SplitWalk whose first scan found `foundBytes` of dead data in live chunks. */
function walked(foundBytes: number, sight = short): SplitWalk {
  const walk = new SplitWalk(() => inputs, 0, 0);
  inputs = sight;
  walk.begin(0);
  if (foundBytes > 0) walk.noteFound(foundBytes);
  walk.finish(0);
  return walk;
}

test("overwrites raise the estimate of reclaimable bytes at once, and a scan corrects it", () => {
  const walk = walked(100);
  assert.equal(walk.hiddenBytes(40), 140);
  inputs = { ...short, hiddenByHostsBytes: 40 };
  walk.begin(0);
  walk.noteFound(90);
  walk.noteFreed(30);
  assert.equal(walk.hiddenBytes(45), 115);
  walk.finish(0);
  assert.equal(walk.hiddenBytes(45), 65);
});

test("a new primary caps its estimate of reclaimable bytes until its first scan ends", () => {
  const walk = new SplitWalk(() => inputs, 5000, 200);
  inputs = { ...short, hiddenByHostsBytes: 5000 };
  walk.begin(0);
  assert.equal(walk.hiddenBytes(5010), 210);
  walk.noteFound(70);
  walk.finish(0);
  assert.equal(walk.hiddenBytes(5010), 80);
});

test("when space is short, a GC round, more overwrites or less free space start a scan", () => {
  const walk = walked(100);
  walk.noteChange();
  inputs = { ...short, hiddenByHostsBytes: 99 };
  assert.equal(walk.isDue(1000), false);
  for (const news of [{ hiddenByHostsBytes: 100 }, { marked: 6 }, { slack: 0.08 }]) {
    inputs = { ...short, ...news };
    assert.ok(walk.isDue(1000), JSON.stringify(news));
  }
});

test("with ample space, a changed shard is scanned rarely and an unchanged one never", () => {
  const atEase = { ...short, slack: 0.5, isShort: false };
  const walk = walked(0, atEase);
  inputs = { ...atEase, marked: 9 };
  assert.equal(walk.isDue(86_400_000), false);
  inputs = atEase;
  walk.noteChange();
  assert.equal(walk.isDue(60_000), false);
  assert.ok(walk.isDue(600_000));
});
