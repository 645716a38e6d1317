import assert from "node:assert/strict";
import { test } from "node:test";
import { defragOptionsDefault } from "./defrag-options.ts";
import { DefragWalk } from "./defrag-walk.ts";

const options = { ...defragOptionsDefault, idleMs: 100, walkEveryMs: 1000 };

test("a shard is scanned for fragmentation when idle, and again only after a write", () => {
  const walk = new DefragWalk(0, options);
  assert.ok(!walk.isDue(99));
  assert.ok(walk.isDue(100));
  walk.begin(100);
  walk.finish(250);
  assert.ok(!walk.isDue(5000), "nothing has changed since");
  walk.noteChange(5000);
  assert.ok(!walk.isDue(5099));
  assert.ok(walk.isDue(5100));
});

test("defrag scans keep a minimum interval, but an interrupted one resumes when idle", () => {
  const walk = new DefragWalk(0, options);
  walk.begin(100);
  walk.noteChange(150);
  assert.ok(!walk.isIdle(200), "initiators are back");
  assert.ok(walk.isDue(250) && walk.isIdle(250));
  walk.finish(250);
  assert.ok(!walk.isDue(1099));
  assert.ok(walk.isDue(1100), "what was changed during the walk may have been passed");
});

test("a grain that could not be rewritten is tried again", () => {
  const walk = new DefragWalk(0, options);
  walk.begin(100);
  walk.repeatBy(100);
  walk.finish(250);
  assert.ok(!walk.isDue(1099));
  assert.ok(walk.isDue(1100));
  walk.begin(1100);
  walk.finish(250);
  assert.ok(!walk.isDue(9000));
});
