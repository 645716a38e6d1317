import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { Job } from "./jobs.ts";
import { runJobs } from "./run-jobs.ts";
import { isPassed, summaryLines } from "./summary.ts";

function jobOf(name: string, code: string): Job {
  const program = `const { describe, test } = require("node:test"); ${code}`;
  const command = [process.execPath, "-e", program];
  return { tier: "quick", name, command, hasTests: true };
}

async function run(...jobs: Job[]) {
  const results = await runJobs(jobs, 2, () => {});
  const lines = summaryLines(results);
  return { isPassed: isPassed(results), totals: lines.at(-1), text: lines.join("\n") };
}

test("skipped tests and suites count as not run, with their reasons, and fail the run", async () => {
  const skips = `test("a", () => {}); test("b", { skip: "no fish" }, () => {});
    describe("c", { skip: "no store" }, () => test("d", () => {}));`;
  const result = await run(jobOf("file", skips));
  assert.deepEqual([result.isPassed, result.totals], [false, "1 passed, 0 failed, 2 not run"]);
  assert.match(result.text, /file: b: no fish\n {2}file: c: no store/);
});

test("a job that lacks a package is not started, and counts as not run", async () => {
  const result = await run({ ...jobOf("file", 'test("a", () => {})'), obstacle: "no qemu" });
  assert.deepEqual([result.isPassed, result.totals], [false, "0 passed, 0 failed, 1 not run"]);
  assert.match(result.text, /file: no qemu/);
});

test("a file fails if a test fails, if it exits early, or if its exit code is not 0", async () => {
  const result = await run(
    jobOf("throws", 'test("a", () => { throw new Error("no"); })'),
    jobOf("exits", 'test("a", () => process.exit(0))'),
    jobOf("code", 'test("a", () => {}); process.on("exit", () => { process.exitCode = 3; })'),
  );
  assert.deepEqual([result.isPassed, result.totals], [false, "1 passed, 3 failed, 0 not run"]);
});

test("printed totals cannot pass a file that leaves before its last test", async () => {
  const leaves = `test("a", () => console.log("ℹ pass 2"));
    test("b", () => new Promise(() => setTimeout(process.exit, 50, 0)));`;
  assert.equal((await run(jobOf("file", leaves))).isPassed, false);
});

test("a job that hangs is killed, and fails", async () => {
  const job = { tier: "quick", name: "hangs", command: ["sleep", "600"], minutesMax: 0.001 };
  assert.equal((await run(job)).totals, "0 passed, 1 failed, 0 not run");
});

test("a job's result has its CPU time", async () => {
  const job = jobOf("file", "while (process.cpuUsage().user < 200_000);");
  const [result] = await runJobs([job], 1, () => {});
  assert.ok(result!.cpuSeconds >= 0.15);
});

test("the summary repeats why a test or a program failed", async () => {
  const file = jobOf("file", 'test("a", () => { throw new Error("no room"); })');
  const command = ["sh", "-c", "seq 100; echo no such seed; exit 1"];
  const { text } = await run(file, { tier: "quick", name: "program", command });
  assert.match(text, /^ {2}file\n(?: {4}.*\n)*? +Error: no room$/m);
  assert.match(text, /^ {2}program\n(?: {4}\d+\n){11} {4}no such seed$/m);
});

test("a serial job overlaps with neither the job before it nor the one after it", async () => {
  const waiting = (name: string, ms: number): Job => ({
    tier: "quick",
    name,
    command: ["sleep", String(ms / 1000)],
  });
  const jobs = [waiting("a", 150), { ...waiting("b", 75), isSerial: true }, waiting("c", 0)];
  const results = await runJobs(jobs, 3, () => {});
  assert.equal(results.map(({ job }) => job.name).join(), "a,b,c");
  assert.ok(isPassed(results));
});

test("a background job has the lowest priority, and does not hold up a serial job", async () => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-jobs-"));
  const shell = (name: string, script: string): Job => ({
    tier: "quick",
    name,
    command: ["timeout", "20", "sh", "-c", script],
  });
  const waits = shell("a", `until [ -e ${folder}/b ]; do sleep 0.01; done; [ $(nice) = 19 ]`);
  const jobs = [
    { ...waits, isBackground: true },
    { ...shell("b", `touch ${folder}/b`), isSerial: true },
  ];
  const results = await runJobs(jobs, 2, () => {});
  rmSync(folder, { recursive: true });
  assert.ok(isPassed(results));
});
