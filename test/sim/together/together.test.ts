import assert from "node:assert/strict";
import { test } from "node:test";
import { someSeeds } from "../sim-cluster.ts";
import { runTogether } from "./together-run.ts";

for (const seed of someSeeds(4)) {
  test(`features work together on full bricks, and their work ends, seed ${seed}`, async () => {
    assert.equal((await runTogether(seed)).violation, null);
  });
}
