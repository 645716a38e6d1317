import assert from "node:assert/strict";
import { test } from "node:test";
import { type HardwareRow, hardwareTables } from "./hardware-table.ts";

function row(target: string, rate: number, changed: Partial<HardwareRow> = {}): HardwareRow {
  return {
    ...{ hardware: "flash", scenario: "new", job: "writes", round: "1", against: null },
    ...{ seconds: 1, limit: 1000, p99Ms: 1, wireBytes: 8192, writtenBytes: 0, readBytes: 0 },
    ...{ flushes: 0.5, cpuUs: 0, linkBusy: 0, diskBusy: 0, cpuBusy: 0, target, rate, ...changed },
  };
}

/** The start of the target's first line, with single spaces. */
function lineOf(rows: readonly HardwareRow[], target: string, wordCount: number): string {
  const lines = hardwareTables(rows).split("\n");
  const line = lines.find((line) => line.includes(` ${target} `))!;
  return line.split(/ +/).slice(0, wordCount).join(" ");
}

test("a target's median stands beside the better read policy of Ceph, and the limit", () => {
  const ours = [900, 400, 100].map((rate) => row("END", rate));
  const rows = [...ours, row("Ceph", 100), row("Ceph near", 200)];
  assert.equal(lineOf(rows, "END", 10), "new writes END 3 400 2.00 1000 40 1 8");
});

test("only runs of one round are compared as a pair", () => {
  const rows = [
    row("END", 300, { against: "base" }),
    row("base", 200),
    row("base", 10, { round: "2" }),
  ];
  assert.equal(lineOf(rows, "END", 6), "new writes END 1 300 1.50");
});

test("Ceph's rate on other hardware, or in another scenario or job, is not compared", () => {
  const others = [{ hardware: "spinning" }, { scenario: "used" }, { job: "reads" }];
  const rows = [row("END", 300), ...others.map((changed) => row("Ceph", 100, changed))];
  assert.equal(lineOf(rows, "END", 6), "new writes END 1 300 1000");
});

test("a ratio is marked if the processor has held back its other side", () => {
  const beside = (linkBusy: number) => [row("END", 2), row("Ceph", 1, { cpuBusy: 1, linkBusy })];
  assert.equal(lineOf(beside(0.5), "END", 6), "new writes END 1 2 2.00*");
  assert.equal(lineOf(beside(0.9), "END", 6), "new writes END 1 2 2.00");
});
