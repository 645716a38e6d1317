import assert from "node:assert/strict";
import { test } from "node:test";
import { CutScene } from "../testing/cut-scene.ts";

const seeds = 80;

test("snapshots of two volumes are recovery points, whatever happens to a try", async () => {
  let taken = 0;
  for (let seed = 1; seed <= seeds; seed += 1) {
    const scene = new CutScene(seed);
    await scene.run();
    assert.deepEqual(scene.violations, [], `seed ${seed}`);
    taken += scene.taken;
  }
  assert.ok(taken > 2 * seeds, `${taken} snapshots`);
});
