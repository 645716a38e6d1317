import { spawnSync } from "node:child_process";
import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { type Command, Option } from "commander";
import { z } from "zod";
import {
  capacitySchema,
  parseOption,
  parseOptional,
  UsageError,
  wholeNumberSchema,
} from "../../../tools/endisk/command-line/options.ts";
import { endiskPath } from "../../harness/endisk-io.ts";
import { buildFio } from "../jobs/fio.ts";
import { orUsageError } from "../jobs/jobs-command.ts";
import { pairedProgram } from "../jobs/paired-run-io.ts";
import { cleanUpAtExit } from "./clean-up-io.ts";
import { type MachineDisks, machineDisks } from "./hardware.ts";
import { runOnHardware } from "./hardware-run-io.ts";
import { caseOf, type HardwareRow, hardwareTables, legend, plainCeph } from "./hardware-table.ts";
import { isolate } from "./machines-io.ts";
import { fullPercentDefault, hardwareJobs, type ScenarioName, scenarios } from "./scenarios.ts";

const diskNames = Object.keys(machineDisks) as MachineDisks[];
const jobNames = hardwareJobs.map(({ name }) => name);

const scenariosHelp = `
Scenarios:
  new         one volume of 512 MiB on nearly empty bricks, with its client on a brick's machine
  used        one that fills most of the bricks, and was overwritten once in random 8 KiB
  *-each      the same data in three volumes, with a client on each machine
  *-outside   one volume, whose client is on a further machine
  rebuild     a machine with 256 MiB is lost under a modest load; keep --seconds below 15
  neighbour   lone small writes, beside a volume that fills the link

With ssd+hdd, END has a brick on each disk, and Ceph its database on the flash. Small writes are
then steady only once --metrics compaction_debt no longer grows. A slowed clock makes failovers
unlikely, so check them also with --slowdown 1 --link 100. docs/performance.md has the model.`;

type Given = Record<string, string> & { end: boolean; ceph?: true };

export function addHardware(bench: Command): void {
  bench
    .command("hardware")
    .description("Measure on modelled machines, with the links and disks that users own")
    .argument("[scenarios...]", `${Object.keys(scenarios).join(", ")}; none prints --results`)
    .option("--jobs <NAME,...>", `some of ${jobNames.join(", ")} (default: all)`)
    .option("--first-only <NAME,...>", "jobs that run only on the first kind of --disks")
    .option("--seconds <N>", "time of each job (default: 10, but 60 where compaction runs)")
    .option("--rounds <N>", "run everything N times, on new clusters, and show medians", "1")
    .option("--repeats <N>", "run each job N times in a row on each cluster", "1")
    .option("--machines <N>", "machines with disks", "3")
    .option("--disks <KIND,...>", `each in turn: ${diskNames.join(", ")}`, "ssd")
    .option("--link <MBIT>", "speed of each link in Mbit/s", "1000")
    .option("--copies <N>", "copies of each volume", "2")
    .option("--device-class <CLASS>", "the device class that END's volumes prefer")
    .option("--capacity <SIZE>", "size of each brick in the used scenarios", "512MiB")
    .option("--full <PERCENT>", "how full those bricks are", String(fullPercentDefault))
    .option("--slowdown <N>", "factor for links, disks, and END's timers and thresholds", "10")
    .option("--ceph", "also measure Ceph by librbd")
    .option("--against <DIR>", "also measure the checkout in DIR, in pairs with this one")
    .option("--no-end", "do not measure this checkout")
    .option("--name <NAME>", "the name of this checkout in the results (default: its commit)")
    .option("--results <FILE>", "append the results to FILE, and show them beside those it has")
    .option("--metrics <REGEX>", "print how much the matching metrics of END grew in each job")
    .addOption(new Option("--fio <PATH>", "a fio with libiscsi (default: build one)").env("FIO"))
    .addHelpText("after", scenariosHelp)
    .action(async (names: string[], given: Given) => {
      const earlier = given.results === undefined ? [] : readRows(given.results);
      if (names.length === 0 && earlier.length === 0) {
        throw new UsageError("name a scenario, or a file with --results to print");
      }
      const measured = names.length === 0 ? [] : await measureAll(names, given);
      const cases = new Set(measured.map(caseOf));
      const shown = earlier.filter((row) => names.length === 0 || cases.has(caseOf(row)));
      say(`\n${hardwareTables([...shown, ...measured])}\n\n${legend}`);
    });
}

async function measureAll(names: readonly string[], given: Given): Promise<HardwareRow[]> {
  const { rounds, cases, targets, ...common } = planOf(names, given);
  // Building fio needs the network.
  const fio = given.fio ?? (await buildFio(say));
  isolate();
  cleanUpAtExit();
  const rows: HardwareRow[] = [];
  const record = (row: HardwareRow) => {
    rows.push(row);
    if (given.results !== undefined) appendFileSync(given.results, `${JSON.stringify(row)}\n`);
    say(`${row.scenario}: ${row.target}: ${row.job}: ${Math.round(row.rate)} a second`);
  };
  for (let number = 1; number <= rounds; number += 1) {
    const round = new Date().toISOString();
    for (const measuredCase of cases) {
      // The order alternates, so that a drift of the machine favours no target.
      for (const { program, ...names } of number % 2 === 1 ? targets : targets.toReversed()) {
        const run = { ...common, ...measuredCase, program, names: { ...names, round } };
        await runOnHardware({ ...run, fio, say, record });
      }
    }
  }
  return rows;
}

function planOf(names: readonly string[], given: Given) {
  const count = (name: string, max: number) =>
    parseOption(`--${name}`, given[name], wholeNumberSchema(1, max));
  const choose = <T extends string>(what: string, words: readonly string[], known: readonly T[]) =>
    words.map((word) => {
      if (known.includes(word as T)) return word as T;
      throw new UsageError(`${what}: "${word}" is none of ${known.join(", ")}`);
    });
  const jobs = choose("--jobs", given.jobs?.split(",") ?? jobNames, jobNames);
  const disks = choose("--disks", given.disks!.split(","), diskNames);
  const machines = count("machines", 20);
  const repeats = count("repeats", 99);
  if (names.includes("rebuild") && (repeats > 1 || machines <= Number(given.copies))) {
    throw new UsageError("a rebuild needs more machines than copies, and --rounds to repeat it");
  }
  const rest = {
    machines,
    linkMbit: count("link", 100_000),
    copies: count("copies", machines),
    slowdown: count("slowdown", 100),
  };
  // Systems are set up differently on spinning disks, so only kinds of flash can share a cluster.
  const groups = [
    ...Map.groupBy(disks, (disk) => (disk.includes("hdd") ? disk : "flash")).values(),
  ];
  return {
    cases: choose("scenario", names, Object.keys(scenarios) as ScenarioName[]).flatMap((scenario) =>
      groups.map((kinds) => ({ scenario, hardwares: kinds.map((disk) => ({ ...rest, disk })) })),
    ),
    targets: targetsOf(given),
    rounds: count("rounds", 99),
    repeats,
    deviceClass: given.deviceClass ?? null,
    jobs: hardwareJobs.filter(({ name }) => jobs.includes(name)),
    firstOnly: choose("--first-only", given.firstOnly?.split(",") ?? [], jobNames),
    seconds: parseOptional("--seconds", given.seconds, wholeNumberSchema(1, 9999)),
    usedBricks: {
      capacityBytes: parseOption("--capacity", given.capacity, capacitySchema),
      fullPercent: parseOption("--full", given.full, wholeNumberSchema(10, 90)),
    },
    metrics:
      given.metrics === undefined
        ? null
        : orUsageError("--metrics", () => new RegExp(given.metrics!)),
  };
}

function targetsOf(given: Given) {
  const suffix = given.deviceClass === undefined ? "" : ` (${given.deviceClass})`;
  const other = given.against === undefined ? null : basename(resolve(given.against)) + suffix;
  const own = (given.name ?? commitName()) + suffix;
  const targets = [
    ...(given.end ? [{ target: own, against: other, program: endiskPath }] : []),
    ...(other ? [{ target: other, against: null, program: pairedProgram(given.against!) }] : []),
    ...(given.ceph ? [{ target: plainCeph, against: null, program: null }] : []),
  ];
  if (targets.length === 0) throw new UsageError("--no-end needs --ceph or --against");
  if (new Set(targets.map(({ target }) => target)).size < targets.length) {
    throw new UsageError("two targets have the same name: change --name, or rename the folder");
  }
  return targets;
}

function commitName(): string {
  const args = ["describe", "--always", "--dirty", "--exclude=*"];
  const { stdout } = spawnSync("git", args, { cwd: dirname(endiskPath), encoding: "utf8" });
  return stdout?.trim() || "END";
}

const rowSchema = z.looseObject({ hardware: z.string(), scenario: z.string(), rate: z.number() });

function readRows(file: string): HardwareRow[] {
  const lines = existsSync(file) ? readFileSync(file, "utf8").split("\n").filter(Boolean) : [];
  return lines.map((line, at) =>
    orUsageError(`${file}, line ${at + 1}`, () => {
      const row = JSON.parse(line);
      if (!rowSchema.safeParse(row).success) throw new Error("this is no result of this bench");
      return row;
    }),
  );
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
