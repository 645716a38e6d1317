import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../sizes.ts";
import { newSegment } from "./segment.ts";
import { SegmentTable } from "./segment-table.ts";

test("free segments that have their space are used before truncated ones", () => {
  const table = new SegmentTable(MiB, 16 * MiB);
  for (const [at, preparedBytes] of [MiB, 0, MiB, 0, MiB].entries())
    table.add({ ...newSegment(at + 1), state: "free", preparedBytes });
  table.start(null);
  const taken = Array.from({ length: 5 }, () => table.takeFree().number);
  assert.deepEqual(taken, [3, 5, 2, 4, 6]);
});
