import assert from "node:assert/strict";
import { test } from "node:test";
import { CrashHistory } from "./testing/crash-history.ts";

function begin() {
  const clock = { nowMs: 0 };
  const history = new CrashHistory(clock, [0, 0, 0, 0]);
  const allows = (...image: number[]) => history.check(image) === null;
  /** Whether a crash now could leave the image. */
  const allowsNow = (...image: number[]) => history.check(image, history.nowMs()) === null;
  return { clock, history, allows, allowsNow };
}

test("a write never survives without one that was answered before it was issued", () => {
  const { history, allows } = begin();
  history.write(0, [1]).answered();
  history.write(3, [2]).answered();
  assert.ok(allows(0, 0, 0, 0) && allows(1, 0, 0, 0) && allows(1, 0, 0, 2));
  assert.ok(!allows(0, 0, 0, 2));
  assert.ok(!allows(1, 2, 0, 0), "a value in the wrong place");
  assert.ok(!allows(1, 0, 0, 7), "a value that nobody wrote");
});

test("writes in flight together survive in any mixture, and overlap in any order", () => {
  const { history, allows, allowsNow } = begin();
  const writes = [history.write(0, [1, 2]), history.write(1, [3, 4])];
  assert.ok(allowsNow(0, 2, 4, 0) && allowsNow(1, 0, 0, 0));
  for (const write of writes) write.answered();
  assert.ok(allowsNow(1, 2, 4, 0) && allowsNow(1, 3, 4, 0) && allows(0, 2, 4, 0));
  assert.ok(!allowsNow(0, 2, 4, 0));
});

test("a state must hold all that was answered before the earliest crash", () => {
  const { clock, history } = begin();
  clock.nowMs = 100;
  history.write(0, [1]).answered();
  clock.nowMs = 200;
  history.write(0, [2]).answered();
  assert.equal(history.check([1, 0, 0, 0], 199), null);
  assert.match(history.check([1, 0, 0, 0], 201)!, /lacks what hosts knew at 200/);
});

test("an unmap is a write of zeros, which older zeros do not excuse", () => {
  const { history, allows } = begin();
  history.write(0, [1]).answered();
  history.write(1, [2]).answered();
  history.write(0, [0]).answered();
  history.write(2, [3]).answered();
  assert.ok(allows(0, 2, 0, 0) && allows(0, 2, 3, 0));
  assert.ok(!allows(1, 2, 3, 0));
});

test("a failed write may have landed in part, until a read shows what it did", () => {
  const { history, allowsNow } = begin();
  history.write(0, [1, 2]);
  assert.ok(allowsNow(0, 0, 0, 0) && allowsNow(1, 0, 0, 0) && allowsNow(0, 2, 0, 0));
  assert.equal(history.read(0).answered([1]), null);
  assert.ok(allowsNow(1, 0, 0, 0) && !allowsNow(0, 0, 0, 0));
  history.write(0, [3]).answered();
  assert.ok(!allowsNow(1, 0, 0, 0));
});

test("a write depends on what a read has shown, although that write is not answered", () => {
  const { history, allows } = begin();
  history.write(0, [1]);
  history.read(0).answered([1]);
  history.write(1, [2]).answered();
  assert.ok(!allows(0, 2, 0, 0) && allows(1, 2, 0, 0));
});

test("a stale read is reported", () => {
  const { history } = begin();
  const early = history.read(0);
  history.write(0, [1]).answered();
  assert.equal(early.answered([0]), null);
  assert.match(history.read(0).answered([0])!, /stale/);
});

test("an atomic write is whole or absent, unless a later write covers a part of it", () => {
  const { history, allows } = begin();
  history.write(0, [1, 2, 3], true);
  assert.ok(allows(0, 0, 0, 0) && allows(1, 2, 3, 0));
  assert.ok(!allows(1, 2, 0, 0) && !allows(0, 0, 3, 0));
  history.write(2, [4]);
  assert.ok(allows(1, 2, 4, 0) && allows(0, 0, 4, 0) && !allows(1, 0, 4, 0));
});

test("a copy carries what its source holds while it runs, and nothing older or newer", () => {
  const { history, allows, allowsNow } = begin();
  history.write(0, [1]).answered();
  history.write(0, [2]).answered();
  const copy = history.copy({ first: 0, count: 1 }, 2);
  history.write(0, [3]).answered();
  copy.answered();
  history.write(0, [4]).answered();
  assert.ok(allowsNow(4, 0, 2, 0) && allowsNow(4, 0, 3, 0));
  assert.ok(!allows(4, 0, 1, 0) && !allows(4, 0, 4, 0) && !allows(4, 0, 0, 0));
});

test("both outcomes of COMPARE AND WRITE count as reads", () => {
  const { history, allows, allowsNow } = begin();
  history.write(0, [1]);
  history.compareAndWrite(0, 0, 2).miscompared();
  assert.ok(allowsNow(1, 0, 0, 0) && !allowsNow(0, 0, 0, 0) && !allows(2, 0, 0, 0));
  assert.equal(history.compareAndWrite(0, 1, 3).answered(), null);
  assert.ok(allowsNow(3, 0, 0, 0) && !allowsNow(0, 0, 0, 0));
  assert.match(history.compareAndWrite(0, 0, 4).answered()!, /stale/);
});
