import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { stripVTControlCharacters } from "node:util";
import type { Job } from "./jobs.ts";
import { root } from "./tiers.ts";

export interface Result {
  readonly job: Job;
  readonly passed: number;
  readonly failed: number;
  /** Each test that did not run, with the reason. */
  readonly notRun: readonly string[];
  readonly seconds: number;
  /** The CPU time of the job, and of the child processes that it has waited for. */
  readonly cpuSeconds: number;
  /** The lines of the output that best explain a failure; empty if nothing failed. */
  readonly failure: readonly string[];
}

/** What event-reporter.cjs writes. */
interface TestEvent {
  readonly outcome: "passed" | "failed" | "skipped" | "ended";
  readonly text: string;
}

/** The files to which a job writes its test events and its CPU time. */
type Reports = Record<"events" | "times", string>;

type Print = (line: string) => void;

const jobMinutesMax = 30;
const backgroundMinutesMax = 90;
const failureLinesMax = 12;

/**
 * Starts the jobs in order, at most `width` at a time, and as many background jobs beside them. A
 * failure does not stop the others.
 */
export async function runJobs(
  jobs: readonly Job[],
  width: number,
  print: Print,
): Promise<Result[]> {
  const queues = Map.groupBy(jobs, ({ isBackground = false }) => isBackground).values();
  return (await Promise.all([...queues].map((queue) => runQueue(queue, width, print)))).flat();
}

async function runQueue(jobs: readonly Job[], width: number, print: Print): Promise<Result[]> {
  const results: Result[] = [];
  const running = new Set<Promise<void>>();
  for (const job of jobs) {
    while (running.size >= (job.isSerial ? 1 : width)) await Promise.race(running);
    const done: Promise<void> = runJob(job, print).then((result) => {
      results.push(result);
      running.delete(done);
    });
    running.add(done);
    if (job.isSerial) await done;
  }
  await Promise.all(running);
  return results;
}

/** Runs one job. Serial jobs print their output live; others print it only if they fail. */
async function runJob(job: Job, print: Print): Promise<Result> {
  if (job.obstacle !== undefined) {
    const notRun = [job.obstacle];
    return { job, passed: 0, failed: 0, notRun, seconds: 0, cpuSeconds: 0, failure: [] };
  }
  const folder = mkdtempSync(join(tmpdir(), "endisk-job-"));
  const reports = { events: join(folder, "events"), times: join(folder, "times") };
  for (const path of Object.values(reports)) writeFileSync(path, "");
  const startedMs = performance.now();
  const lines: string[] = [];
  const isSuccess = await runProcess(job, reports, (line) => {
    lines.push(stripVTControlCharacters(line));
    if (job.isSerial) print(line);
  });
  const result = {
    job,
    seconds: (performance.now() - startedMs) / 1000,
    cpuSeconds: readCpuSeconds(reports.times),
    ...countTests(
      job.hasTests ? readEvents(reports.events) : asOneTest(isSuccess),
      isSuccess,
      lines,
    ),
  };
  rmSync(folder, { recursive: true });
  if (result.failed > 0 && !job.isSerial) {
    print(lines.filter((line) => !/^\s*✔/.test(line)).join("\n"));
  }
  const word = result.failed > 0 ? "FAILED" : result.notRun.length > 0 ? "NOT RUN" : "ok";
  print(`${word.padEnd(7)} ${timesLine(result)}`);
  return result;
}

export function timesLine({ job, seconds, cpuSeconds }: Result): string {
  const column = (value: number) => value.toFixed(1).padStart(6);
  return `${column(seconds)} s ${column(cpuSeconds)} s CPU  ${job.name}`;
}

/** Resolves to true if the process exits with code 0. */
function runProcess(job: Job, reports: Reports, onLine: Print): Promise<boolean> {
  const minutesMax = job.minutesMax ?? (job.isBackground ? backgroundMinutesMax : jobMinutesMax);
  const reporters = [
    "--test-reporter=spec",
    "--test-reporter-destination=stdout",
    `--test-reporter=${join(import.meta.dirname, "event-reporter.cjs")}`,
    `--test-reporter-destination=${reports.events}`,
  ];
  const args = [
    // Node.js does not tell the CPU time of a child process, but a shell does.
    ...["-c", '"$@"; code=$?; times >"$0"; exit $code', reports.times],
    ...["timeout", "--foreground", "--signal=KILL", `${minutesMax}m`],
    ...(job.isBackground ? ["nice", "-n", "19"] : []),
    ...(job.hasTests ? job.command.toSpliced(1, 0, ...reporters) : job.command),
  ];
  // Unset NODE_TEST_CONTEXT, or jobs started from a test would report in node's internal format.
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  const child = spawn("sh", args, { cwd: root, env, stdio: ["ignore", "pipe", "pipe"] });
  const streams = [child.stdout, child.stderr];
  for (const input of streams) createInterface({ input }).on("line", onLine);
  const timer = setTimeout(() => {
    onLine(`killed: still running after ${minutesMax} minutes`);
    // Processes that the job has started may hold the pipes open.
    for (const stream of streams) stream.destroy();
  }, minutesMax * 60_000);
  child.on("error", (error) => onLine(error.message));
  return new Promise((resolve) => {
    child.on("close", (code) => {
      clearTimeout(timer);
      resolve(code === 0);
    });
  });
}

/** Adds up what the shell's `times` has printed, such as "0m1.25s 0m0.10s". */
function readCpuSeconds(path: string): number {
  const times = readFileSync(path, "utf8").matchAll(/(\d+)m(\d+)[.,](\d+)s/g);
  return [...times].reduce(
    (sum, [, minutes, whole, fraction]) =>
      sum + 60 * Number(minutes) + Number(`${whole}.${fraction}`),
    0,
  );
}

/** Leaves out a last line that a killed process has not finished. */
function readEvents(path: string): TestEvent[] {
  const lines = readFileSync(path, "utf8").split("\n").slice(0, -1);
  return lines.map((line) => JSON.parse(line));
}

function asOneTest(isSuccess: boolean): TestEvent[] {
  return isSuccess
    ? [
        { outcome: "passed", text: "" },
        { outcome: "ended", text: "" },
      ]
    : [];
}

function countTests(events: readonly TestEvent[], isSuccess: boolean, output: readonly string[]) {
  const textsOf = (wanted: TestEvent["outcome"]) =>
    events.filter(({ outcome }) => outcome === wanted).map(({ text }) => text);
  const passed = textsOf("passed").length;
  const notRun = textsOf("skipped");
  const failures = textsOf("failed");
  // A process that crashed, left early or ran no tests reports no failure, so count one for it.
  const isBroken = !isSuccess || textsOf("ended").length === 0 || passed + notRun.length === 0;
  if (isBroken && failures.length === 0) failures.push(output.slice(-failureLinesMax).join("\n"));
  const failure = failures[0]?.split("\n").slice(0, failureLinesMax) ?? [];
  return { passed, failed: failures.length, notRun, failure };
}
