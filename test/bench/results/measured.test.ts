import assert from "node:assert/strict";
import { test } from "node:test";
import { type Measured, median, mediansOf, resultRows } from "./measured.ts";

const result = (more: Partial<Measured>): Measured => ({
  target: "END",
  job: "read",
  depth: 1,
  iops: 100,
  megabytesPerSecond: 1,
  p50Us: 10,
  p99Us: 20,
  p999Us: 30,
  clientCpuPercent: 5,
  cpuUsPerCommand: 50,
  memoryBytes: 1,
  diskBytesPerByte: null,
  ...more,
});

test("rounds are combined into medians by job, depth and target", () => {
  assert.equal(median([3, 1, 2]), 2);
  assert.equal(median([4, 1, 2, 3]), 2.5);
  const rounds = [
    result({ iops: 100, memoryBytes: 7 }),
    result({ target: "tgtd", iops: 500 }),
    result({ iops: 300, memoryBytes: 9 }),
    result({ iops: 200, memoryBytes: 8 }),
    result({ depth: 32, iops: 900, diskBytesPerByte: 2 }),
    result({ depth: 32, iops: 700, diskBytesPerByte: 3 }),
  ];
  const found = mediansOf(rounds);
  assert.deepEqual(
    found.map(({ target, depth, iops, memoryBytes, diskBytesPerByte }) => {
      return [target, depth, iops, memoryBytes, diskBytesPerByte];
    }),
    [
      ["END", 1, 200, 9, null],
      ["tgtd", 1, 500, 1, null],
      ["END", 32, 800, 1, 2.5],
    ],
  );
});

test("each result row shows its ratio to tgtd, to Ceph and to an earlier run", () => {
  const rows = resultRows(
    [
      result({ iops: 200 }),
      result({ target: "tgtd", iops: 400 }),
      result({ target: "Ceph", iops: 50 }),
      result({ target: "Ceph", iops: 50, depth: 32 }),
    ],
    [result({ iops: 100 })],
  );
  assert.deepEqual(
    rows.map((row) => row.slice(-3)),
    [
      ["0.50x", "4.00x", "2.00x"],
      ["", "8.00x", ""],
      ["0.13x", "", ""],
      ["", "", ""],
    ],
  );
});
