import assert from "node:assert/strict";
import { test } from "node:test";
import { type StallView, StallWatch, stallMsMin } from "./stall-watch.ts";

const blocked: StallView = {
  nowMs: 0,
  headroomBytes: 0,
  stepBytes: 1000,
  sweptBytes: 0,
  roundMs: 1500,
  isAnyBrickDown: false,
};

/** Starts with a brick whose writes are blocked, applies the changes, and reports if it stalled. */
function hasStalled(...changes: Partial<StallView>[]): boolean {
  const watch = new StallWatch();
  watch.update(blocked);
  for (const change of changes) watch.update({ ...blocked, nowMs: stallMsMin, ...change });
  return watch.isStalled;
}

test("a blocked brick declares a stall only after a long wait with no space freed", () => {
  assert.equal(hasStalled({}), true);
  assert.equal(hasStalled({ nowMs: stallMsMin - 1 }), false);
  assert.equal(hasStalled({ roundMs: stallMsMin / 2 }), false, "rounds are slow");
  assert.equal(hasStalled({ sweptBytes: 1 }), false, "space returns");
  assert.equal(hasStalled({ headroomBytes: 500 }), false, "writes move");
  assert.equal(hasStalled({ isAnyBrickDown: true }, {}), false);
});

test("a stall ends only when free headroom exceeds a quarter of the space reserve", () => {
  assert.equal(hasStalled({}, { headroomBytes: 1000, sweptBytes: 1000 }), true);
  assert.equal(hasStalled({}, { headroomBytes: 1001, sweptBytes: 1001 }), false);
});
