import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { sharedCatchUp } from "./catch-up.ts";

test("a flood of callers shares one question to the leader, asked after they came", async () => {
  const questions: ((isCurrent: boolean) => void)[] = [];
  const catchUp = sharedCatchUp({ refresh: () => new Promise((answer) => questions.push(answer)) });
  const first = catchUp();
  await nextTurn();
  const flood = Array.from({ length: 100 }, catchUp);
  await nextTurn();
  assert.equal(questions.length, 1);
  questions[0]!(true);
  await nextTurn();
  assert.equal(questions.length, 2);
  questions[1]!(false);
  assert.deepEqual([await first, ...new Set(await Promise.all(flood))], [true, false]);
});
