import { execFileSync } from "node:child_process";
import { runTool } from "../harness/run-tool-io.ts";

/**
 * Lists and runs the tests of `iscsi-test-cu`, libiscsi's suite for SCSI targets. Each test runs in
 * its own process, so that its leftovers (a reservation, a hung session) cannot affect another.
 */

const examiner = "iscsi-test-cu";
/** The suite has no timeout of its own. On a busy machine some tests take a minute. */
const testMsMax = 240_000;

/**
 * The groups that repeat a command of 16 bytes in a shorter form, which differs only in decoding.
 * The gate runs them against a volume in memory, and all others against a cluster.
 */
export const shortForms = [
  "Prefetch10",
  "Read12",
  "Verify10",
  "Verify12",
  "Write10",
  "Write12",
  "WriteSame10",
  "WriteVerify10",
  "WriteVerify12",
];

export type Verdict =
  | { result: "passed" }
  /** The suite skipped the test, and printed `reason`. */
  | { result: "skipped"; reason: string }
  | { result: "failed"; output: string };

/** Matches the suite's summary line, with its counts of total, run, passed and failed tests. */
const summaryPattern = /^ +tests +(\d+) +(\d+) +(\d+) +(\d+)/m;

/** The suite's test names in order, such as "Read10.Simple". Only the ALL group is listed. */
export function testNames(): string[] {
  const listed = execFileSync(examiner, ["--list"], { encoding: "utf8" });
  return [...listed.matchAll(/^ALL\.([^.\s]+\.[^.\s]+)$/gm)].map(([, name]) => name!);
}

/** Runs one test, which overwrites the unit. `urls` are one or two paths to it. */
export async function examine(name: string, ...urls: readonly string[]): Promise<Verdict> {
  const args = ["--dataloss", "--allow-sanitize", `--test=ALL.${name}`, ...urls];
  const { output } = await runTool(examiner, args, { timeoutMs: testMsMax });
  return verdictOf(output);
}

/**
 * A test that gives up prints [SKIPPED] and counts as passed in the suite's own summary. Here it
 * counts as skipped. Without a summary (the test hung or crashed) it has failed.
 */
function verdictOf(output: string): Verdict {
  const began = output.search(/^ {2}Test: /m);
  const summary = summaryPattern.exec(output);
  const [total, passed] = [Number(summary?.[1]), Number(summary?.[3])];
  if (began < 0 || total !== 1 || passed !== 1) return { result: "failed", output };
  const skipped = /\[SKIPPED\] *(.*)/.exec(output.slice(began, summary!.index));
  return skipped === null ? { result: "passed" } : { result: "skipped", reason: skipped[1]! };
}
