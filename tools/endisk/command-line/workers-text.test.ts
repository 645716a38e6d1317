import assert from "node:assert/strict";
import { test } from "node:test";
import { workersText } from "./workers-text.ts";

const sweeps = Array.from({ length: 100 }, (_, at) => {
  return { brick: at + 1, name: "sweep", state: "working", progressAgeSeconds: at } as const;
});

test("a hundred bricks share a row, and the one that hangs stands out", () => {
  const workers = sweeps.map((sweep) => ({ ...sweep, busySeconds: sweep.brick === 91 ? 90 : 1 }));
  assert.deepEqual(workersText(workers).split("\n").slice(1), [
    "sweep   91                         working, busy for 1 min  1 min ago         -",
    "sweep   1, 2, 3, 4, 5 and 94 more  working                  0 s to 1 min ago  -",
  ]);
});

test("the table of workers is bounded when every brick has another error", () => {
  const workers = sweeps.map((it) => ({
    ...it,
    lastError: { message: `${it.brick}`, ageSeconds: 0 },
  }));
  assert.match(workersText(workers), /ago: 60\nand 40 more rows/);
});

test("a worker that never pauses stands out only if it makes no progress", () => {
  const mirror = { brick: 1, name: "mirror", state: "working", busySeconds: 86_400 } as const;
  assert.doesNotMatch(workersText([{ ...mirror, progressAgeSeconds: 1 }]), /busy/);
  assert.match(workersText([mirror]), /busy/);
});
