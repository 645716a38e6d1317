import assert from "node:assert/strict";
import { test } from "node:test";
import { AnswerHold } from "./answer-hold.ts";

const holdMs = 700;
const clear = (settled: () => void) => settled();

function scene() {
  let ring = () => {};
  const after = (delayMs: number, action: () => void) => {
    assert.equal(delayMs, holdMs);
    ring = action;
    return { cancel: () => (ring = () => {}) };
  };
  const hold = new AnswerHold({ after });
  const log: string[] = [];
  const note = (text: string) => () => log.push(text);
  const begin = (generation: number) =>
    hold.hold({ generation, holdMs }, clear, (isHeld) => log.push(`${generation} ${isHeld}`));
  return { ring: () => ring(), hold, log, note, begin };
}

test("replies to hosts are delayed until a snapshot is confirmed, then sent in order", () => {
  const { hold, log, note, begin } = scene();
  hold.answer(note("before"));
  begin(2);
  hold.answer(note("first"));
  hold.answer(note("second"));
  assert.deepEqual(log, ["before", "2 true"]);
  assert.equal(hold.confirm(2), true);
  assert.deepEqual(log.slice(2), ["first", "second"]);
  assert.equal(hold.confirm(2), true, "the question may come again");
  assert.equal(hold.confirm(3), false);
});

test("a snapshot's delay of replies expires, and cannot be confirmed afterwards", () => {
  const { ring, hold, log, note, begin } = scene();
  begin(2);
  hold.answer(note("answer"));
  ring();
  assert.deepEqual(log, ["2 true", "answer"]);
  assert.equal(hold.confirm(2), false);
});

test("only one snapshot at a time can delay a volume's replies", () => {
  const { hold, log, begin } = scene();
  begin(2);
  begin(3);
  begin(2);
  assert.deepEqual(log, ["2 true", "3 false", "2 true"]);
  assert.equal(hold.confirm(2), true);
});

test("a cross-shard write is never in flight while a snapshot delays replies", () => {
  const { hold, log, note, begin } = scene();
  hold.cross(note("first crosses"));
  begin(2);
  hold.cross(note("second crosses"));
  assert.deepEqual(log, ["first crosses"]);
  assert.equal(hold.isHolding, false);
  hold.endCrossing();
  assert.deepEqual(log, ["first crosses", "2 true"]);
  hold.confirm(2);
  assert.deepEqual(log, ["first crosses", "2 true", "second crosses"]);
});

test("confirming an earlier snapshot attempt does not confirm the next one", () => {
  const { ring, hold, log, begin } = scene();
  begin(2);
  assert.equal(hold.confirm(2), true);
  begin(3);
  assert.equal(hold.confirm(2), true, "that question comes late");
  assert.equal(hold.isHolding, true);
  ring();
  assert.equal(hold.confirm(3), false);
  assert.deepEqual(log, ["2 true", "3 true"]);
});
