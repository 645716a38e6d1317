import assert from "node:assert/strict";
import { test } from "node:test";
import { KiB, MiB, TiB } from "../../../brick/sizes.ts";
import { problemsOf } from "../problems.ts";
import { healthyInput, withStats } from "../testing/healthy-input.ts";

/** The memory problems of a brick of 4 TiB that stores 1 TiB. */
function problemsWith(memoryBytes: number, bytesPerChunk: number) {
  const sizes = { capacityBytes: 4 * TiB, chunkBytes: TiB, chunkCount: TiB / bytesPerChunk };
  const problems = problemsOf(withStats(healthyInput(), 2, { ...sizes, memoryBytes }));
  return problems.filter(({ code }) => code === "memory_small");
}

test("a budget that is too small is reported, with one that ends the warning", () => {
  const [problem, ...others] = problemsWith(320 * MiB, 64 * KiB);
  assert.deepEqual([problem?.subject, problem?.severity, others], ["brick 2", "warning", []]);
  assert.match(problem!.advice, /`--memory 576MiB` or more; once full, it will need 1472MiB/);
  assert.deepEqual(problemsWith(576 * MiB, 64 * KiB), []);
});

test("small chunks need more memory than large ones", () => {
  assert.match(problemsWith(512 * MiB, 4 * KiB)[0]!.advice, /`--memory 2880MiB`/);
});

test("a brick without a budget is not reported", () => {
  assert.deepEqual(problemsWith(0, 4 * KiB), []);
});

test("a brick that takes much more than its budget is reported", () => {
  const taking = (residentBytes: number) =>
    problemsOf(withStats(healthyInput(), 2, { memoryBytes: 320 * MiB, residentBytes }));
  assert.deepEqual(taking(340 * MiB), []);
  assert.equal(taking(400 * MiB)[0]?.what, "brick 2 takes more than its memory budget of 320MiB");
});
