import assert from "node:assert/strict";
import { test } from "node:test";
import { BlockingPace } from "./blocking-pace.ts";

const options = { quickMs: 0.4 };

/** Makes calls at regular intervals for `forMs`; returns how many blocked and the time lost. */
function run(pace: BlockingPace, elapsedMs: (call: number) => number, forMs: number, fromMs = 0) {
  let blocked = 0;
  let calls = 0;
  let lostMs = 0;
  for (let nowMs = fromMs; nowMs < fromMs + forMs; calls += 1) {
    const takes = elapsedMs(calls);
    if (pace.mayBlock(nowMs)) {
      blocked += 1;
      lostMs += Math.max(0, takes - options.quickMs);
      pace.recordCall(takes);
      nowMs += takes;
    }
    nowMs += 1;
  }
  return { share: blocked / calls, lostMs };
}

test("calls to a fast disk all run on the main thread", () => {
  assert.equal(run(new BlockingPace(options), () => 0.3, 10_000).share, 1);
});

test("an occasional stall does not move calls off the main thread", () => {
  const stalls = (call: number) => (call % 1000 === 999 ? 5 : 0.2);
  assert.equal(run(new BlockingPace(options), stalls, 60_000).share, 1);
});

test("calls to a slow disk block for at most a fiftieth of the time", () => {
  for (const slowMs of [0.6, 2, 10, 50]) {
    const { share, lostMs } = run(new BlockingPace(options), () => slowMs, 60_000);
    assert.ok(lostMs <= 10 + slowMs + 60_000 / 50, `${slowMs} ms: ${lostMs} ms were lost`);
    assert.ok(share < (slowMs < 1 ? 0.2 : 0.05), `${slowMs} ms: ${share} of the calls blocked`);
  }
});

test("after a very long disk stall, calls return to the main thread within ten seconds", () => {
  const pace = new BlockingPace(options);
  assert.ok(pace.mayBlock(0));
  pace.recordCall(100_000);
  assert.ok(!pace.mayBlock(9_900));
  assert.ok(pace.mayBlock(10_100));
  assert.equal(run(pace, () => 0.3, 1000, 10_100).share, 1);
});

test("a slow call that did no device I/O does not move calls off the main thread", () => {
  let waited = false;
  const pace = new BlockingPace({ ...options, mayHaveWaited: () => waited });
  pace.recordCall(50);
  for (let call = 0; call < 100; call += 1) pace.recordCall(1);
  assert.ok(pace.mayBlock(0));
  waited = true;
  pace.recordCall(50);
  assert.ok(!pace.mayBlock(0));
});
