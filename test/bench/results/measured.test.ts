import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import {
  figuresOfTimes,
  type Measured,
  median,
  mediansOf,
  resultHeads,
  resultRows,
} from "./measured.ts";
import { memoryText, ratioTable } from "./summary.ts";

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

test("the gateway's time is a median, and is blank for a target without a gateway", () => {
  const rounds = [40, 10, 20].map((gatewayUsPerCommand) => result({ gatewayUsPerCommand }));
  const rows = resultRows(mediansOf([...rounds, result({ target: "Ceph" })]), null);
  const cells = rows.map((row) => row[resultHeads.indexOf("gateway")]);
  assert.deepEqual(cells, ["20", ""]);
});

test("latencies in any order give rates and percentiles", () => {
  const tookMs = Array.from({ length: 1000 }, (_, at) => 1000 - at);
  assert.deepEqual(figuresOfTimes(tookMs, { blockBytes: 4000, seconds: 2 }), {
    iops: 500,
    megabytesPerSecond: 2,
    p50Us: 500_000,
    p99Us: 990_000,
    p999Us: 999_000,
  });
});

test("ratios compare rates, but CPU time with the floor, and only what was measured", () => {
  const { heads, rows } = ratioTable([
    result({}),
    result({ target: "encrypted", iops: 60 }),
    result({ target: "Ceph", iops: 80 }),
    result({ depth: 32 }),
    result({ job: "write" }),
    result({ job: "write", target: "floor", cpuUsPerCommand: 20 }),
  ]);
  assert.deepEqual(heads.slice(2), [
    "END/Ceph",
    "encrypted/Ceph",
    "encrypted/END",
    "CPU END/floor",
  ]);
  assert.deepEqual(rows, [
    ["read", "1", "1.25", "0.75", "0.60", ""],
    ["write", "1", "", "", "", "2.50"],
  ]);
});

test("the memory of a target is the most after any job", () => {
  const text = memoryText([
    result({ memoryBytes: 9 * MiB }),
    result({ job: "write", memoryBytes: 7 * MiB }),
    result({ target: "Ceph", memoryBytes: 8 * MiB }),
    result({ target: "disk", memoryBytes: 0 }),
  ]);
  assert.equal(text, "END 9 MiB, Ceph 8 MiB");
});
