import assert from "node:assert/strict";
import { test } from "node:test";
import type { Measured } from "../results/measured.ts";
import { pairHeads, pairRows } from "./paired-run.ts";

const result = (iops: number, cpuUsPerCommand: number, more: Partial<Measured> = {}): Measured => ({
  target: "END",
  job: "write",
  depth: 32,
  iops,
  megabytesPerSecond: 1,
  p50Us: 10,
  p99Us: 20,
  p999Us: 30,
  clientCpuPercent: 5,
  cpuUsPerCommand,
  memoryBytes: 100,
  diskBytesPerByte: null,
  ...more,
});

test("a comparison of two builds averages each round's ratio, not the absolute figures", () => {
  // In the second round the machine was five times as fast. Means of the absolute figures would be
  // dominated by that.
  const rows = pairRows([
    { here: result(200, 50), there: result(100, 100) },
    { here: result(500, 20, { p99Us: 10 }), there: result(1000, 10) },
    { here: result(30, 7, { depth: 1 }), there: result(10, 7) },
  ]);
  assert.deepEqual(rows, [
    ["write", 32, 500, 1000, "1.00x", 20, 10, "1.00x", "0.71x", "1.00x", "2.00 0.50"],
    ["write", 1, 30, 10, "3.00x", 7, 7, "1.00x", "1.00x", "1.00x", "3.00"],
  ]);
  assert.ok(rows.every((row) => row.length === pairHeads.length));
});
