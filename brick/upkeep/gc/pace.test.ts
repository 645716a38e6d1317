import assert from "node:assert/strict";
import { test } from "node:test";
import { cleaningBytesPerSecond, cleaningUrgencyAt, liveShareMaxAt } from "./pace.ts";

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
