import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { showFilm, startCluster, storeFilm, type Trial } from "../bench/film/trial.ts";

/** The video streaming demo of `npm run film`, played at eight times its speed. */
const film = { filmBytes: 30 * MiB, bytesPerSecond: 4 * MiB, bufferMs: 2_000 };
const attemptsMax = 3;

test("a video streams from a volume without a stall while two of five bricks are killed", async () => {
  const cluster = await startCluster();
  try {
    const trial: Trial = { ...film, killed: "others" };
    await storeFilm(cluster, trial);
    for (let attempt = 1; ; attempt += 1) {
      const { stallsMs, killed, longestReadMs } = await showFilm(cluster, trial);
      assert.equal(killed.length, 2);
      if (stallsMs.length === 0) break;
      for (const brick of killed) {
        await cluster.waitGone(brick);
        cluster.restartBrick(brick);
        await cluster.waitHealthy(brick);
      }
      // Retry only if the film also stalls without failures, which means that the machine is
      // overloaded.
      const undisturbed = await showFilm(cluster, { ...film, killed: "none" });
      const measured = `stalls ${stallsMs.map(Math.round)}, longest read ${longestReadMs} ms`;
      assert.ok(undisturbed.stallsMs.length > 0 && attempt < attemptsMax, measured);
    }
  } finally {
    await cluster.dispose();
  }
});
