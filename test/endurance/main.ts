import { appendFileSync, mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { Command } from "commander";
import { GiB } from "../../brick/sizes.ts";
import {
  capacitySchema,
  parseOption,
  UsageError,
  wholeNumberSchema,
} from "../../tools/endisk/command-line/options.ts";
import { exitCode } from "../../tools/exit-codes.ts";
import { machineText } from "../bench/jobs/run-jobs.ts";
import { obstacleTo } from "../tiers/jobs.ts";
import { tiersNamed } from "../tiers/tiers.ts";
import { drawRun } from "./charts.ts";
import { Endurance, type EndurancePlan } from "./endurance-io.ts";

/** `npm run dev -- endurance`. docs/tested.md describes the run and its checks. */

const given = new Command("endurance")
  .description("Run PostgreSQL on full bricks that keep failing, and check that nothing is lost")
  .option("--minutes <N>", "how long pgbench runs; growth is judged from 36 on", "90")
  .option("--rate <N>", "transactions a second that pgbench tries", "200")
  .option("--capacity <SIZE>", "space of each of the six bricks; the database follows it", "2GiB")
  .option("--out <DIR>", "where each run gets a folder for its results", "dist/endurance")
  .parse()
  .opts<Record<"minutes" | "rate" | "capacity" | "out", string>>();

function planOf(): EndurancePlan {
  const capacity = capacitySchema.refine((bytes) => bytes >= GiB, "must be at least 1GiB");
  const sizes = {
    minutes: parseOption("--minutes", given.minutes, wholeNumberSchema(1, 1440)),
    rate: parseOption("--rate", given.rate, wholeNumberSchema(1, 10_000)),
    capacityBytes: parseOption("--capacity", given.capacity, capacity),
  };
  const obstacle = obstacleTo(tiersNamed("endurance")[0]!);
  if (obstacle !== null) throw new UsageError(`cannot run: ${obstacle}`);
  mkdirSync(given.out, { recursive: true });
  const day = new Date().toISOString().slice(0, 10);
  return { ...sizes, out: mkdtempSync(resolve(given.out, `${day}-`)) };
}

async function runAndReport(plan: EndurancePlan): Promise<boolean> {
  const say = (text: string) => {
    const line = `${new Date().toISOString().slice(11, 19)}  ${text}`;
    console.log(line);
    appendFileSync(join(plan.out, "report.txt"), `${line}\n`);
  };
  const endurance = new Endurance(plan, say);
  const interrupt = new Promise<never>((_, reject) => {
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"])
      process.on(signal, () => reject(new Error(signal)));
  });
  // A terminal that has gone must not end the process before it has cleaned up.
  process.stdout.on("error", () => {});
  say(`${machineText()}; results go to ${plan.out}`);
  try {
    await Promise.race([endurance.run(), interrupt]);
  } catch (error) {
    endurance.note({ holds: false, text: `the run ended early: ${(error as Error).stack}` });
  }
  await endurance.dispose();
  writeFileSync(join(plan.out, "endurance.svg"), drawRun(endurance.record));
  const failedCount = endurance.verdicts.filter(({ holds }) => !holds).length;
  say(`${endurance.verdicts.length - failedCount} checks passed, ${failedCount} failed`);
  return failedCount === 0;
}

try {
  // After an interrupt, the run's timers would keep the process alive.
  process.exit((await runAndReport(planOf())) ? exitCode.done : exitCode.failed);
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  console.error(error.message);
  process.exitCode = exitCode.usage;
}
