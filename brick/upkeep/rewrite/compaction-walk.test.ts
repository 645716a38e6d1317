import assert from "node:assert/strict";
import { test } from "node:test";
import { CompactionWalk } from "./compaction-walk.ts";

/** A shard with debt while space is short. `pass` returns the demand that the pass began with. */
function startAwaited() {
  const need = { isPressed: true, isTight: true, news: "", compactedCount: 0 };
  const walk = new CompactionWalk(0, 0, 600_000, () => need);
  let nowMs = 0;
  const pass = (meanwhile = () => {}) => {
    const { demandedShare } = walk;
    walk.begin(nowMs);
    walk.notePressed(nowMs, true);
    walk.noteFound({ bytes: 1000, hiddenBytes: 1000 });
    meanwhile();
    walk.finish(nowMs);
    nowMs += 1000;
    return demandedShare;
  };
  return { need, walk, pass, isDue: () => walk.isDue(nowMs) };
}

test("while space is short, passes without work demand ever less debt, and then end", () => {
  const { pass, isDue } = startAwaited();
  const shares: number[] = [];
  while (isDue() && shares.length < 20) shares.push(pass());
  assert.deepEqual(shares, [1, 1 / 2, 1 / 4, 1 / 8, 1 / 16, 1 / 32]);
});

test("the demand does not fall while rewrites fail, or while another shard has work", () => {
  const { need, walk, pass } = startAwaited();
  pass(() => Object.assign(walk.pass, { hasFailed: true }));
  assert.equal(walk.demandedShare, 1);
  pass();
  pass(() => Object.assign(need, { compactedCount: 1 }));
  assert.equal(walk.demandedShare, 1);
});
