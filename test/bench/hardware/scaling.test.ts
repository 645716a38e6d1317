import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { scaledThresholds, slowableClock, withScaledThresholds } from "./scaling.ts";

test("each threshold that the bench scales is in END's code", () => {
  for (const { file, name, power } of scaledThresholds) {
    const url = new URL(`../../../${file}`, import.meta.url);
    const scaled = withScaledThresholds(url.href, readFileSync(url, "utf8"), 10);
    assert.ok(scaled.includes(`const ${name} = ${10 ** power} * `));
    assert.throws(() => withScaledThresholds(url.href, "", 10), /has no \w+ to scale/);
  }
});

test("a slowed clock does not jump, and its pending timers do not fire early", (t) => {
  t.mock.timers.enable({ apis: ["setTimeout", "Date"] });
  const { clock, slowDown } = slowableClock({
    nowMs: () => Date.now(),
    after: (delayMs, action) => {
      const timer = setTimeout(action, delayMs);
      return { cancel: () => clearTimeout(timer) };
    },
  });
  const pass = (ms: number) => {
    for (let step = 0; step < ms; step += 1) t.mock.timers.tick(1);
  };
  const firedMs: number[] = [];
  const start = (delayMs: number) => clock.after(delayMs, () => firedMs.push(clock.nowMs()));
  start(30);
  const cancelled = start(40);
  pass(20);
  slowDown(10);
  start(0);
  pass(150);
  cancelled.cancel();
  pass(150);
  assert.deepEqual(firedMs, [21, 30]);
  assert.equal(clock.nowMs(), 50);
});
