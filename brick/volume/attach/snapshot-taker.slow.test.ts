import assert from "node:assert/strict";
import { test } from "node:test";
import { CutScene } from "../../../test/testing/volume/cut-scene.ts";

const seeds = 80;

test("a snapshot of two volumes is crash-consistent despite failed and repeated attempts", async () => {
  let taken = 0;
  for (let seed = 1; seed <= seeds; seed += 1) {
    const scene = new CutScene(seed);
    await scene.run();
    assert.deepEqual(scene.violations, [], `seed ${seed}`);
    taken += scene.taken;
  }
  assert.ok(taken > 2 * seeds, `${taken} snapshots`);
});
