import assert from "node:assert/strict";
import { test } from "node:test";
import { percentDone, progressOf, progressText } from "./progress.ts";

const MiB = 2 ** 20;

test("progress reports the amount done, the rate and the time left", () => {
  const progress = progressOf(24 * MiB, 76 * MiB, MiB);
  assert.deepEqual(progress, {
    doneBytes: 24 * MiB,
    totalBytes: 100 * MiB,
    bytesPerSecond: MiB,
    leftMs: 76_000,
  });
  assert.equal(progressText(progress), "24MiB of 100MiB (24 %), 1MiB/s, about 1 min left");
});

test("progress text omits the total, rate and time left while they are unknown", () => {
  assert.equal(progressText(progressOf(0, 0, 0)), "still counting how much there is to copy");
  assert.equal(progressText(progressOf(MiB, 2 * MiB, 0)), "1MiB of 3MiB (33 %)");
});

test("only a finished job is at 100 %", () => {
  assert.equal(percentDone(progressOf(999_999, 1, 0)), 99);
  assert.equal(progressText(progressOf(5 * MiB, 0, MiB)), "5MiB of 5MiB (100 %)");
});
