import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { EmptyRanges } from "./empty-ranges.ts";

const grains = 60;

test("the set of empty ranges matches a model under random adds and deletes", async () => {
  const step = fc.record({
    start: fc.nat(grains - 1),
    count: fc.integer({ min: 1, max: 20 }),
    add: fc.boolean(),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: "max" }), (steps) => {
      const ranges = new EmptyRanges();
      const empty = new Set<number>();
      for (const { start, count, add } of steps) {
        if (add) {
          ranges.add(start, start + count);
          for (let grain = start; grain < start + count; grain += 1) empty.add(grain);
        } else {
          ranges.delete(start);
          empty.delete(start);
        }
        for (let grain = 0; grain < grains + 20; grain += 1) {
          let end = grain;
          while (empty.has(end)) end += 1;
          assert.equal(ranges.endOf(grain), end);
        }
      }
    }),
  );
});

test("the set of empty ranges stays within its size limit and never includes data", () => {
  const ranges = new EmptyRanges();
  ranges.add(0, 10_000);
  for (let grain = 5; grain < 10_000; grain += 5) ranges.delete(grain);
  assert.equal(ranges.count, 1024);
  for (let grain = 5; grain < 10_000; grain += 5) assert.equal(ranges.endOf(grain), grain);
  ranges.add(20_000, 20_001);
  assert.equal(ranges.count, 1024);
  assert.equal(ranges.endOf(1), 5);
  ranges.clear();
  assert.equal(ranges.endOf(1), 1);
});
