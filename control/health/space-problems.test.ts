import assert from "node:assert/strict";
import { test } from "node:test";
import { problemsOf } from "./problems.ts";
import { healthyInput, withStats } from "./testing/healthy-input.ts";

test("free space on only one brick does not hide that the cluster is nearly full", () => {
  const small = [1, 2].reduce(
    (f, n) => withStats(f, n, { usedBytes: 95, freeBytes: 5 }),
    healthyInput(),
  );
  const [problem] = problemsOf(withStats(small, 3, { usedBytes: 190, freeBytes: 800 }));
  assert.equal(problem?.what, "the cluster is 95 % full: 20B free");
});

test("a volume is not reported as nearly full while its used space is still unknown", () => {
  const full = withStats(healthyInput(), 1, { mapped: [[1, 2 ** 30]] });
  assert.equal(problemsOf(full).length, 1);
  assert.deepEqual(problemsOf(withStats(full, 2, { mappedGuesses: [1] })), []);
});
