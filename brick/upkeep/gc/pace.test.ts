import assert from "node:assert/strict";
import { test } from "node:test";
import {
  cleaningBytesPerSecond,
  cleaningUrgencyAt,
  liveShareMaxAt,
  restMs,
  restMsMax,
  timeShareAt,
} from "./pace.ts";

test("the pause after a GC step keeps the duty cycle, and has a minimum length", () => {
  assert.equal(restMs(10, 0.5, 2), 10);
  assert.equal(restMs(10, 0.25, 2), 30);
  assert.equal(restMs(0, 0.5, 2), 2);
});

test("the pause after a GC step is capped, even if the step took a minute", () => {
  assert.equal(restMs(60_000, 0.1, 2), restMsMax);
});

test("garbage collection gets more of a brick's time as its urgency rises", () => {
  const shares = [0, 0.5, 1].map((urgency) => timeShareAt(urgency, 0.1).toFixed(2));
  assert.deepEqual(shares, ["0.10", "0.28", "0.80"]);
});

test("mostly live segments are cleaned only when the log is nearly full", () => {
  const shareAt = (unwrittenBytes: number) => {
    const urgency = cleaningUrgencyAt({ capacityBytes: 1000, unwrittenBytes, bandBytes: 20 });
    return liveShareMaxAt(urgency, unwrittenBytes < 20).toFixed(2);
  };
  assert.deepEqual([900, 750, 30, 29, 19].map(shareAt), ["0.25", "0.25", "0.50", "0.90", "0.99"]);
});

test("segments are cleaned faster when space is short or much is written", () => {
  const speeds = { atEase: 32, short: 256 };
  const speedAt = (urgency: number, written: number) =>
    cleaningBytesPerSecond(speeds, urgency, written);
  assert.equal(speedAt(0, 1000), 32);
  assert.equal(speedAt(0.5, 0), 32);
  assert.equal(speedAt(1, 0), 256);
  // Under heavy writes the cleaner runs at its limit. Otherwise it frees twice what is written.
  assert.equal(speedAt(0.5, 1000), 32 * 8 ** 0.5);
  const speed = speedAt(0.5, 20);
  assert.ok(speed > 32 && speed < 32 * 8 ** 0.5);
  assert.ok(Math.abs(speed * (1 - liveShareMaxAt(0.5)) - 40) < 1e-9);
});
