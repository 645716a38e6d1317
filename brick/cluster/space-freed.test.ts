import assert from "node:assert/strict";
import { test } from "node:test";
import { destroyedForSpace } from "./space-freed.ts";

test("the count of volumes destroyed for space resets once the shortage is over", () => {
  const spaceFreed = { atMs: 1000, epoch: 5, markedMs: 11_000, count: 60 };
  const counts = [1000, 80_000, 600_000].map((nowMs) => destroyedForSpace({ spaceFreed }, nowMs));
  assert.deepEqual(counts, [60, 60, 0]);
});
