import assert from "node:assert/strict";
import { test } from "node:test";
import { Playback } from "./playback.ts";

const film = { lengthMs: 10_000, bufferMs: 2_000, pieceMs: 250 };

/** Plays the film. Reads are instant, except that none completes between `from` and `until`. */
function play(from: number, until: number): Playback {
  const playback = new Playback(film);
  for (let nowMs = 0; !playback.isOver; nowMs += 10) {
    assert.ok(nowMs < 60_000);
    if (nowMs < from || nowMs >= until) playback.load(playback.piecesWanted);
    playback.pass(10);
  }
  return playback;
}

test("playback stalls only if an I/O pause is longer than its buffer", () => {
  assert.deepEqual(play(0, 0).stallsMs, []);
  assert.deepEqual(play(5_000, 6_700).stallsMs, []);
  const [stallMs, ...others] = play(5_000, 8_000).stallsMs;
  assert.deepEqual(others, []);
  assert.ok(stallMs! >= 1_000 && stallMs! <= 1_300, `${stallMs}`);
});
