import assert from "node:assert/strict";
import { test } from "node:test";
import { type UsedJob, type UsedResult, usedRows } from "./used-table.ts";

function resultOf(target: string, job: UsedJob, iops: number): UsedResult {
  const costs = { p99Us: 0, cpuUs: 0, diskBytes: 0, networkBytes: 0, diskReads: 0 };
  return { usedCase: "a", target, job, iops, ...costs, memoryBytes: 0, chunksPerGrain: null };
}

test("a row compares its median with that of its own baseline, and with Ceph's", () => {
  const results = [
    ...[900, 100, 500].map((iops) => resultOf("END", "writes", iops)),
    ...[1000, 3000, 2000].map((iops) => resultOf("END", "writes, nearly empty", iops)),
    resultOf("Ceph", "writes", 400),
  ];
  assert.deepEqual(
    usedRows(results).map((row) => row.slice(1, 6)),
    [
      ["writes, nearly empty", "END", "2000", "", ""],
      ["writes", "END", "500", "0.25", "1.25"],
      ["writes", "Ceph", "400", "", ""],
    ],
  );
});
