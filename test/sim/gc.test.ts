import assert from "node:assert/strict";
import { test } from "node:test";
import { simulate } from "./simulate.ts";

/** Regression seeds: two concurrent recycles; hints about a brick that never had the chunk. */
for (const [seed, gcEveryMs] of [
  [3, 700],
  [5, 1185],
] as const) {
  test(`only garbage is collected under faults, seed ${seed}`, async () => {
    const options = {
      dials: [],
      seed,
      bricks: 4,
      hours: 0.02,
      clients: 2,
      pauseMsMax: 500,
      gcEveryMs,
    };
    const { violation, gc } = await simulate(options);
    assert.equal(violation, null);
    // Epochs passed, chunks were dropped, and the segment cleaner moved live ones.
    assert.ok(gc!.epoch > 20, `epoch ${gc!.epoch}`);
    assert.ok(gc!.sweptChunks > 100 && gc!.recycledSegments > 0, JSON.stringify(gc));
  });
}
