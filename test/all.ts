import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { availableParallelism } from "node:os";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

/**
 * `npm test`: everything. Installs the Debian packages that the tests with real initiators need
 * when it may, runs every part even when one fails, and ends with the totals. A part that cannot
 * run has failed; nothing is skipped in silence.
 */

const root = fileURLToPath(new URL("..", import.meta.url));

/** A program that a test uses, and the Debian package it comes in. */
const tools: readonly (readonly [string, string])[] = [
  ["/usr/bin/iscsi-inq", "libiscsi-bin"],
  ["/usr/bin/qemu-img", "qemu-utils"],
  ["/usr/lib/x86_64-linux-gnu/qemu/block-iscsi.so", "qemu-block-extra"],
  ["/usr/bin/qemu-system-x86_64", "qemu-system-x86"],
  ["/usr/sbin/iscsid", "open-iscsi"],
  ["/usr/bin/busybox", "busybox-static"],
  ["/usr/sbin/mkfs.ext4", "e2fsprogs"],
  ["/usr/sbin/mkfs.xfs", "xfsprogs"],
  ["/usr/sbin/blkdiscard", "util-linux"],
  ["/usr/sbin/modprobe", "kmod"],
  ["/usr/bin/script", "bsdutils"],
  ["/usr/sbin/multipathd", "multipath-tools"],
  ["/usr/bin/sqlite3", "sqlite3"],
  ["/usr/bin/fish", "fish"],
  ["/usr/bin/python3", "python3"],
  ["/usr/bin/age", "age"],
  ["/usr/bin/zstd", "zstd"],
  ["/usr/bin/chromium", "chromium"],
  ["/usr/bin/gcc", "gcc"],
  ["/usr/lib/x86_64-linux-gnu/libc.a", "libc6-dev"],
];

/**
 * Simulated clusters that always run. A seed that failed is added once its bug is fixed, with a
 * line that says what went wrong. `npm run sim -- --soak` tries new seeds; `npm test` never does,
 * so that a change is not judged by luck.
 */
const simRuns: readonly SimRun[] = [
  { seed: 1, bricks: 4, dials: "all" },
  { seed: 2, bricks: 5, dials: "all" },
  // A new Raft leader started views without a brick that it had not heard from yet.
  { seed: 987_655, bricks: 4, dials: "none" },
  { seed: 555, bricks: 3, dials: "none" },
  // The simulator took the preempt of an initiator without a reservation for a new reservation.
  { seed: 24_242, bricks: 5, dials: "none" },
  // Copying a chunk whose two holders were away started more and more retries in parallel.
  { seed: 127_854_567, bricks: 5, dials: "none" },
  // One of five Raft voters was lost and never replaced.
  { seed: 7001, bricks: 4, dials: "all" },
  // A returning brick got no answer from a leader that had joined while it was away.
  { seed: 30_012, bricks: 4, dials: "all", short: true },
  // A brick that returned while a chunk was being stored never got its copy.
  { seed: 52_152, bricks: 4, dials: "all", short: true },
  // A brick received a command while it was still opening its Raft log.
  { seed: 70_029, bricks: 3, dials: "all", short: true },
  // The simulator reported chunks that were rightly copied while too few bricks were up. Later:
  // free space was overstated when one machine had more bricks than the others.
  { seed: 80_666, bricks: 4, dials: "all", short: true },
  // The simulator dated a command too early when its portal was down already.
  { seed: 100_754, bricks: 7, dials: "all", short: true },
  // A bit flip in a chunk was found before the gateway knew that the chunk was durable.
  { seed: 101_000, bricks: 3, dials: "all", short: true },
  // A voter lost the end of its Raft log unnoticed, and the leader never sent it again.
  { seed: 110_022, bricks: 7, dials: "all", short: true },
  // After a restart, a brick took the answer to an old request for the answer to a new one.
  { seed: 300_568, bricks: 8, dials: "all", short: true },
  // A cross-shard write waited for a holder that had never been sent a request.
  { seed: 800_990, bricks: 5, dials: "all", short: true },
  // A small write committed in a view with fewer bricks was reported on all bricks of the old view.
  { seed: 900_589, bricks: 4, dials: "all", short: true },
  // A drained brick that had restarted was never released, because of one idle volume.
  { seed: 900_583, bricks: 5, dials: "all", short: true },
  // A recovery kept using a primary with a truncated log after a complete replica had returned.
  { seed: 1_000_850, bricks: 4, dials: "all", short: true },
  // The end of a Raft log was damaged, and a power cut lost the record of how long the log was.
  { seed: 1_200_065, bricks: 3, dials: "all", short: true },
  // The reply to a log merge was lost, and the recovery waited two minutes for it.
  { seed: 1_200_548, bricks: 8, dials: "all", short: true },
  // New holders of a chunk were reported only to a stand-in without its record, and were lost.
  { seed: 1_700_245, bricks: 6, dials: "all", short: true },
  // A retried small write with too few copies was reported on the bricks of a later view.
  { seed: 1_310_133, bricks: 4, dials: "all", short: true },
  // In an idle shard, a restarted backup never joined because the primary's greeting was lost.
  { seed: 1_410_303, bricks: 6, dials: "all", short: true },
  // A full brick counted on hidden bytes that lay on other bricks, and held copies back for ever.
  { seed: 5034, bricks: 4, dials: "all", short: true },
];
/** Simulated hours under faults, and the longest pause of a client in ms. */
const usualRun = ["--hours", "0.1"];
const shortRun = ["--hours", "0.006", "--pause", "1100"];
const partMsMax = 30 * 60_000;

interface Totals {
  passed: number;
  failed: number;
}

interface SimRun {
  readonly seed: number;
  readonly bricks: number;
  /** The same seed is another run with other dials. */
  readonly dials: "all" | "none";
  readonly short?: true;
}

interface Part {
  name: string;
  program: string;
  args: readonly string[];
  /** True for node's test runner, which counts its tests; any other part counts as one test. */
  countsTests: boolean;
}

/** It needs Chromium, and no other package. */
const browserPart = "the dashboard in a browser";

const localBin = (name: string) => `${root}node_modules/.bin/${name}`;

function nodeTests(name: string, ...patterns: string[]): Part {
  // Tests of real processes need the whole machine.
  const atOnce = name === "unit tests" ? availableParallelism() : 1;
  return {
    name,
    program: process.execPath,
    args: ["--test", "--test-reporter=spec", `--test-concurrency=${atOnce}`, ...patterns],
    countsTests: true,
  };
}

function simulation({ seed, bricks, dials, short }: SimRun): Part {
  const run = ["--seed", String(seed), "--bricks", String(bricks)];
  const options = [...run, ...(short ? shortRun : usualRun), "--dials", dials];
  return {
    name: `npm run sim -- ${options.join(" ")}`,
    program: process.execPath,
    args: ["test/sim/main.ts", ...options],
    countsTests: false,
  };
}

function parts(): Part[] {
  return [
    { name: "types", program: localBin("tsc"), args: ["--noEmit"], countsTests: false },
    {
      name: "types of the dashboard's page",
      program: localBin("tsc"),
      args: ["--noEmit", "--project", "control/dashboard/page"],
      countsTests: false,
    },
    {
      name: "lint and format",
      program: localBin("biome"),
      args: ["check", "."],
      countsTests: false,
    },
    nodeTests(
      "unit tests",
      "brick/**/*.test.ts",
      "control/**/*.test.ts",
      "iscsi/**/*.test.ts",
      "tools/**/*.test.ts",
      "test/{crash-states,failures,formats,fuzz,host,mutants,sim}/**/*.test.ts",
      "test/{layers,prose}.test.ts",
    ),
    ...simRuns.map(simulation),
    nodeTests("real initiators and processes", "test/iscsi/*.test.ts", "test/real/*.test.ts"),
    nodeTests("Linux kernel initiator", "test/kernel/*.test.ts"),
    nodeTests(browserPart, "test/dashboard/*.test.ts"),
  ];
}

function missingPackages(): string[] {
  return tools.flatMap(([path, name]) => (existsSync(path) ? [] : [name]));
}

function isNeeded(packageName: string, { name }: Part): boolean {
  if (packageName === "chromium") return name === browserPart;
  return /real|kernel/.test(name);
}

/** Installs missing packages if run as root on Debian; returns those that are still missing. */
async function installPackages(): Promise<string[]> {
  const missing = missingPackages();
  if (missing.length === 0) return [];
  const mayInstall = process.getuid?.() === 0 && existsSync("/usr/bin/apt-get");
  if (!mayInstall) return missing;
  say(`installing ${missing.join(" ")}`);
  const lock = ["-o", "DPkg::Lock::Timeout=120", "-q"];
  await run({ program: "apt-get", args: [...lock, "update"], quiet: true });
  const install = ["install", "-y", "--no-install-recommends", ...missing];
  await run({ program: "apt-get", args: [...lock, ...install], quiet: true });
  return missingPackages();
}

interface Ran {
  code: number | null;
  lines: string[];
}

/** Prints the output as it comes; with `quiet`, only the last lines of a failed program. */
function run(task: { program: string; args: readonly string[]; quiet?: boolean }): Promise<Ran> {
  return new Promise((resolve) => {
    const lines: string[] = [];
    const child = spawn(task.program, task.args, {
      cwd: root,
      stdio: ["ignore", "pipe", "pipe"],
      env: { ...process.env, DEBIAN_FRONTEND: "noninteractive" },
    });
    const timer = setTimeout(() => {
      say(`killed: still running after ${partMsMax / 60_000} minutes`);
      child.kill("SIGKILL");
    }, partMsMax);
    for (const stream of [child.stdout, child.stderr]) {
      createInterface({ input: stream }).on("line", (line) => {
        lines.push(line);
        if (!task.quiet) say(line);
      });
    }
    child.on("error", (error) => lines.push(error.message));
    child.on("close", (code) => {
      clearTimeout(timer);
      if (task.quiet && code !== 0) say(lines.slice(-20).join("\n"));
      resolve({ code, lines });
    });
  });
}

async function runPart(part: Part): Promise<Totals> {
  say(`\n== ${part.name}`);
  const startedMs = performance.now();
  const { code, lines } = await run(part);
  const seconds = ((performance.now() - startedMs) / 1000).toFixed(1);
  const totals = part.countsTests
    ? testTotals(code, lines)
    : { passed: code === 0 ? 1 : 0, failed: code === 0 ? 0 : 1 };
  say(`== ${part.name}: ${totals.passed} passed, ${totals.failed} failed, ${seconds} s`);
  return totals;
}

/** Reads the totals of node's spec reporter. Skipped and cancelled tests count as failed. */
function testTotals(code: number | null, lines: readonly string[]): Totals {
  const total = (name: string) => {
    const line = lines.findLast((text) => text.startsWith(`ℹ ${name} `));
    return line === undefined ? 0 : Number(line.split(" ").at(-1));
  };
  const failed = total("fail") + total("cancelled") + total("skipped") + total("todo");
  const passed = total("pass");
  // A run that found no tests, or ended without totals, has failed.
  if ((code !== 0 || passed === 0) && failed === 0) return { passed, failed: 1 };
  return { passed, failed };
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

const sum: Totals = { passed: 0, failed: 0 };
const failedParts: string[] = [];
const missing = await installPackages();
if (missing.length > 0) {
  say(`Debian packages missing: install them with apt-get install ${missing.join(" ")}`);
  sum.failed += 1;
  failedParts.push("packages");
}
for (const part of parts()) {
  const lacking = missing.filter((name) => isNeeded(name, part));
  if (lacking.length > 0) say(`\n== ${part.name}: did not run, for want of ${lacking.join(" ")}`);
  const totals = lacking.length > 0 ? { passed: 0, failed: 1 } : await runPart(part);
  sum.passed += totals.passed;
  sum.failed += totals.failed;
  if (totals.failed > 0) failedParts.push(part.name);
}
say("");
if (failedParts.length > 0) say(`failed: ${failedParts.join("; ")}`);
say(`${sum.passed} passed, ${sum.failed} failed`);
process.exitCode = sum.failed === 0 ? 0 : 1;
