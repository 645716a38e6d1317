import assert from "node:assert/strict";
import { test } from "node:test";
import { RestoredGrains } from "./restored-grains.ts";

test("restored grains are tracked as a contiguous prefix plus single grains beyond it", () => {
  const here = new RestoredGrains({ firstGrain: 2, endGrain: 8 });
  assert.deepEqual([here.has(1), here.has(2), here.has(8)], [true, false, true]);
  for (const grain of [4, 3, 6]) here.add(grain);
  assert.deepEqual([here.upTo, here.has(4), here.has(5), here.has(6)], [2, true, false, true]);
  here.add(2);
  assert.equal(here.upTo, 5);
  for (const grain of [7, 5, 1, 9]) here.add(grain);
  assert.equal(here.upTo, 8);
});
