import assert from "node:assert/strict";
import { test } from "node:test";
import { simulate } from "../engine/simulate.ts";

/** These seeds found bugs: concurrent segment recycling, and a chunk listed on the wrong brick. */
for (const [seed, gcEveryMs] of [
  [3, 700],
  [5, 1185],
] as const) {
  test(`GC never deletes live data while faults are injected, seed ${seed}`, async () => {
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
    // Check that GC did real work: it ran many times, deleted chunks and recycled segments.
    assert.ok(gc!.epoch > 20, `epoch ${gc!.epoch}`);
    assert.ok(gc!.sweptChunks > 100 && gc!.recycledSegments > 0, JSON.stringify(gc));
  });
}
