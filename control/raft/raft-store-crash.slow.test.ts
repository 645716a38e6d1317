import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../brick/platform/prng.ts";
import { exploreCrashes, type StateCounts } from "../../brick/store/testing/crash-states.ts";
import { sized } from "../../test/tiers/run-size.ts";
import { recordRaft } from "./testing/story.ts";

/** A sample of the crash states that `npm run dev -- crash-states` explores. */
for (const seed of sized({ gate: [1], release: [1, 3] })) {
  test(`no power cut loses an acknowledged vote, entry or snapshot, seed ${seed}`, async () => {
    const prng = new Prng(seed);
    const counts: StateCounts = new Map();
    const options = { statesPerCut: sized({ gate: 3, release: 6 }), cutShare: 1, workShare: 0.3 };
    await exploreCrashes(await recordRaft(prng, 250), options, {
      prng,
      counts,
      name: `seed ${seed}`,
    });
    for (const kind of ["raft state write", "raft log flush", "raft snapshot rename"]) {
      assert.ok((counts.get(kind) ?? 0) > 0, `no power cut after ${kind}`);
    }
  });
}
