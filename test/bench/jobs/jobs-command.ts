import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { type Command, Option } from "commander";
import { z } from "zod";
import {
  capacitySchema,
  parseOption,
  parseOptional,
  sizeSchema,
  switchSchema,
  UsageError,
  wholeNumberSchema,
} from "../../../tools/endisk/command-line/options.ts";
import type { BenchResult } from "../results/measured.ts";
import { drawPlots } from "../results/plot.ts";
import { type Job, type JobSet, jobSets, jobsOf } from "./jobs.ts";
import { pairedProgram } from "./paired-run-io.ts";
import { copiesOf, type JobsPlan, resultTables, runJobs } from "./run-jobs.ts";

const picturesDefault = "docs/pictures";
/** An OSD takes no budget as small as the default of a brick, so both get this one. */
const memoryBesideCeph = "1GiB";

type Given = Record<string, string> & {
  tgt: boolean;
  ceph?: boolean;
  stages?: boolean;
  /** Commander passes `true` when the option has no value. */
  plot?: string | true;
};

/** The default command of the bench. */
export function addJobs(bench: Command): void {
  bench
    .command("jobs", { isDefault: true })
    .description("Run fio on a new cluster, and on tgtd with a plain file to compare (the default)")
    .option("--bricks <N>", "number of bricks", "4")
    .option("--sessions <N>", "number of iSCSI sessions, each from its own initiator", "1")
    .option("--volumes <N>", "number of volumes, which the sessions share evenly", "1")
    .option("--set <NAME>", `set of jobs: ${Object.keys(jobSets).join(", ")}`, "standard")
    .option("--only <REGEX>", "run only jobs whose name and depth match, as in 'write, 32'", ".")
    .option("--seconds <N>", "measured time of each job", "5")
    .option("--warm-up <N>", "seconds that each job runs before it is measured", "8")
    .option("--rounds <N>", "run all jobs N times, on new targets, and show medians", "1")
    .option(
      "--span <SIZE>",
      "part of each volume that the jobs use (default: 2GiB for the standard set, else 512MiB)",
    )
    .option("--capacity <SIZE>", "space that each brick offers", "8GiB")
    .option(
      "--memory <SIZE>",
      `memory budget of each brick and OSD (default: ${memoryBesideCeph} with --ceph, else a brick's own)`,
    )
    .option(
      "--peer-encryption <on|off>",
      "encrypt traffic between bricks, but not that of the build in --against (default: off)",
    )
    .option("--no-tgt", "do not measure tgtd")
    .option("--ceph", "also measure Ceph by librbd, with one OSD for each brick")
    .addOption(
      new Option(
        "--encrypted [REGEX]",
        "also measure END with encrypted volumes and traffic, in the jobs that match",
      ).preset("."),
    )
    .option("--beside <DIR>", "also measure the checkout in DIR, in turn with the other targets")
    .addOption(
      new Option(
        "--against <DIR>",
        "compare this build with the checkout in DIR; both run at the same time",
      ).conflicts(["ceph", "encrypted", "beside", "stages", "json", "plot", "from", "compare"]),
    )
    .option("--stages", "show how long each step of a read and a write takes")
    .option("--json <FILE>", "write the results to FILE")
    .option("--plot [DIR]", `draw the results as SVG files in DIR (default: ${picturesDefault})`)
    .option("--from <FILE>", "measure nothing; show the results that --json wrote to FILE")
    .option("--compare <FILE>", "show each job's speed relative to the results in FILE")
    .option("--profile <DIR>", "write a CPU profile of each brick to DIR")
    .action(async (given: Given) => {
      const plot = given.plot === true ? picturesDefault : (given.plot ?? null);
      if (given.from !== undefined) {
        const result = readResult(given.from);
        say(resultTables(result.measured, null));
        if (plot !== null) draw(plot, result);
        return;
      }
      const result = await runJobs(planOf(given), say);
      if (result === null) return;
      if (given.json !== undefined) {
        writeFileSync(given.json, `${JSON.stringify(result, null, 2)}\n`);
      }
      if (plot !== null) draw(plot, result);
    });
}

function planOf(given: Given): JobsPlan {
  const count = (option: string, value: string | undefined, max: number) =>
    parseOption(option, value, wholeNumberSchema(1, max));
  const set = parseOption("--set", given.set, z.enum(Object.keys(jobSets) as JobSet[]));
  const bricks = count("--bricks", given.bricks, 9);
  const sessions = count("--sessions", given.sessions, 64);
  const volumes = count("--volumes", given.volumes, 64);
  if (volumes > sessions) throw new UsageError("--volumes must not be larger than --sessions");
  const capacityBytes = parseOption("--capacity", given.capacity, capacitySchema);
  const span = given.span ?? (set === "standard" ? "2GiB" : "512MiB");
  const spanBytes = parseOption("--span", span, sizeSchema);
  if (spanBytes * volumes * copiesOf(bricks) > bricks * capacityBytes) {
    throw new UsageError(
      `--span ${span}: ${volumes} volumes in ${copiesOf(bricks)} copies do not fit into ` +
        `${bricks} bricks of ${given.capacity}`,
    );
  }
  const jobs = chosenJobs(set, "--only", given.only!);
  const encrypted =
    given.encrypted === undefined ? [] : chosenJobs(set, "--encrypted", given.encrypted);
  const memory = given.memory ?? (given.ceph === true ? memoryBesideCeph : undefined);
  return {
    bricks,
    sessions,
    volumes,
    jobs,
    encryptedJobs: jobs.filter((job) => encrypted.includes(job)),
    seconds: count("--seconds", given.seconds, 9999),
    warmUpSeconds: count("--warm-up", given.warmUp, 9999),
    rounds: count("--rounds", given.rounds, 99),
    spanBytes,
    capacity: given.capacity!,
    capacityBytes,
    tgt: given.tgt,
    ceph: given.ceph === true,
    against: given.against === undefined ? null : pairedProgram(given.against),
    beside: given.beside === undefined ? null : pairedProgram(given.beside, "--beside"),
    stages: given.stages === true,
    memory: parseOptional("--memory", memory, sizeSchema),
    peerEncryption: parseOptional("--peer-encryption", given.peerEncryption, switchSchema.in),
    before: given.compare === undefined ? null : readResult(given.compare).measured,
    profile: given.profile === undefined ? null : resolve(given.profile),
  };
}

function chosenJobs(set: JobSet, option: string, pattern: string): Job[] {
  const only = orUsageError(option, () => new RegExp(pattern));
  const names = jobSets[set].map(({ name, depth }) => `${name}, ${depth}`);
  if (names.some((name) => only.test(name))) return jobsOf(set, only);
  throw new UsageError(`${option} "${pattern}" matches none of these jobs:\n${names.join("\n")}`);
}

function readResult(file: string): BenchResult {
  return orUsageError(file, () => JSON.parse(readFileSync(file, "utf8")) as BenchResult);
}

export function orUsageError<T>(what: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw new UsageError(`${what}: ${(error as Error).message}`);
  }
}

function draw(folder: string, result: BenchResult): void {
  mkdirSync(folder, { recursive: true });
  for (const [name, svg] of drawPlots(result)) {
    writeFileSync(join(folder, name), svg);
    say(`drawn: ${join(folder, name)}`);
  }
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
