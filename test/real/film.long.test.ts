import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { showFilm, startCluster, storeFilm, type Trial } from "../bench/film/trial.ts";

/** The video streaming demo of `npm run dev -- film`, played at eight times its speed. */
const film = { filmBytes: 30 * MiB, bytesPerSecond: 4 * MiB, bufferMs: 2_000 };

// test/sim/bricks/pauses.test.ts asserts that no read takes long enough for a stall.
test("a video streams from a volume while two of five bricks are killed", async (t) => {
  const cluster = await startCluster();
  try {
    const trial: Trial = { ...film, killed: "others" };
    await storeFilm(cluster, trial);
    const { stallsMs, killed, longestReadMs } = await showFilm(cluster, trial);
    assert.equal(killed.length, 2);
    t.diagnostic(
      `${stallsMs.length} stalls; the longest read took ${Math.round(longestReadMs)} ms`,
    );
  } finally {
    await cluster.dispose();
  }
});
