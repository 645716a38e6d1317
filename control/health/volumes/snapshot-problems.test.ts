import assert from "node:assert/strict";
import { test } from "node:test";
import { problemsOf } from "../problems.ts";
import { clusterMs, healthyInput, withState } from "../testing/healthy-input.ts";

test("journals shortened to free space are reported as info once space is available", () => {
  const journalSpaceFreed = { atMs: clusterMs - 60_000, epoch: 2, markedMs: 0 };
  const [note, ...others] = problemsOf(withState(healthyInput(), { journalSpaceFreed }));
  assert.deepEqual([note!.code, note!.severity, others], ["journals_regrowing", "info", []]);
  assert.match(note!.advice, /^nothing/);
});
