import assert from "node:assert/strict";
import { test } from "node:test";
import { LogMerges } from "./log-merges.ts";

/** Sets up merges that the test completes by calling the functions in `ends`. */
function begin() {
  const logMerges = new LogMerges();
  const ends: ((made: boolean) => void)[] = [];
  const ask = (view: number, plan: string) =>
    logMerges.merge(7, view, Buffer.from(plan), () => {
      const { promise, resolve } = Promise.withResolvers<boolean>();
      ends.push(resolve);
      return promise;
    });
  return { logMerges, ends, ask };
}

test("a retried merge request runs once and is answered each time", async () => {
  const { ends, ask } = begin();
  const asked = [ask(3, "plan"), ask(3, "plan")];
  assert.equal(ends.length, 1);
  ends[0]!(true);
  assert.deepEqual(await Promise.all([...asked, ask(3, "plan")]), [true, true, true]);
  assert.equal(ends.length, 1);
});

test("a different merge fails while one is in flight", async () => {
  const { ends, ask } = begin();
  const first = ask(3, "plan");
  assert.equal(await ask(3, "another"), false);
  ends[0]!(true);
  await first;
  const second = ask(3, "another");
  ends[1]!(true);
  assert.equal(await second, true);
});

test("a merge that failed is tried again", async () => {
  const { ends, ask } = begin();
  const first = ask(3, "plan");
  ends[0]!(false);
  assert.equal(await first, false);
  const again = ask(3, "plan");
  assert.equal(ends.length, 2);
  ends[1]!(true);
  assert.equal(await again, true);
});

test("the result of a log merge is forgotten once the view that it prepared has begun", async () => {
  const { logMerges, ends, ask } = begin();
  const first = ask(3, "plan");
  ends[0]!(true);
  await first;
  logMerges.noteViewBegun(7, 2);
  assert.equal(await ask(3, "plan"), true);
  assert.equal(ends.length, 1);
  logMerges.noteViewBegun(7, 3);
  void ask(3, "plan");
  assert.equal(ends.length, 2);
});
