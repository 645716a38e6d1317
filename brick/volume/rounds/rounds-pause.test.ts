import assert from "node:assert/strict";
import { test } from "node:test";
import { RoundsPause } from "./rounds-pause.ts";

/** The pause after these rounds, on a disk whose flush takes 1 ms. */
function pauseAfter(pause: RoundsPause, roundsMs: readonly number[]): number {
  for (const tookMs of roundsMs) pause.noteRound(tookMs, 0, 1);
  return pause.untilMs;
}

test("stalls do not pause rounds, but rounds that stay long do, ever longer", () => {
  const pause = new RoundsPause();
  assert.ok(pauseAfter(pause, [2, 50, 2, 9, 9, 2, 2]) < 0);
  const long = [5, 5, 5, 5];
  const pausesMs = Array.from({ length: 6 }, () => pauseAfter(pause, long));
  assert.deepEqual(pausesMs, [4, 16, 64, 256, 512, 512]);
  assert.equal(pauseAfter(pause, [...new Array<number>(40).fill(2), ...long]), 4);
});
