import { Command } from "commander";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { limits } from "../../../control/state/limits/limits.ts";
import {
  brickCountSchema,
  parseOption,
  wholeNumberSchema,
} from "../../../tools/endisk/command-line/options.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { runFaults } from "./faults-run.ts";
import { measureLeaders } from "./leaders-run.ts";
import { measureRepair } from "./repair-run.ts";
import { linearityOf, measureScaling, type ScalingResult, scalingJobs } from "./scaling-run.ts";

/**
 * `npm run dev -- scaling`: the total throughput of modelled bricks under a load proportional to
 * their number. Time is simulated, so the same options give the same figures.
 */

await new Command("scaling")
  .description("Throughput of clusters of 1 to 16 modelled bricks, in simulated time")
  .option("--seed <N>", "of everything that is left to chance", "1")
  .option("--bricks <N...>", "sizes of the cluster", ["1", "2", "4", "8", "16"])
  .option("--shards <N>", "of the map", "64")
  .option("--span <N>", "shards of each volume", "4")
  .option("--volumes <N>", "for each brick, each served by one gateway", "2")
  .option("--made-on <N>", "bricks that there were when the volumes were made; none given: all")
  .option("--evened", "measure once backup replicas have been spread evenly")
  .option("--depth <N>", "of each volume", "16")
  .option("--measure <MS>", "of simulated time for each job", "100")
  .option("--leaders", "count instead the bricks that lead shards, and the idle messages")
  .option("--faults", "check instead the invariants, while bricks crash, lose power and are lost")
  .option("--repair", "measure instead how fast a brick is drained, in large and in small chunks")
  .action(
    async (
      given: Record<string, string> & {
        bricks: string[];
        madeOn?: string;
        evened?: true;
        faults?: true;
        repair?: true;
        leaders?: true;
      },
    ) => {
      const number = (name: string) => Number.parseInt(given[name]!, 10);
      if (given.repair) return printRepair(number("seed"));
      if (given.faults) return printFaults(number("seed"), given.bricks);
      if (given.leaders) {
        const madeOn = given.madeOn === undefined ? limits.bricks.max : number("madeOn");
        return printLeaders(number("seed"), given.bricks, madeOn);
      }
      const results: ScalingResult[] = [];
      for (const size of given.bricks) {
        const bricks = parseOption("--bricks", size, brickCountSchema);
        const found = await measureScaling({
          seed: number("seed"),
          bricks,
          shardCount: number("shards"),
          shardSpan: number("span"),
          volumesPerBrick: number("volumes"),
          ...(given.madeOn !== undefined && { madeOn: Math.min(bricks, number("madeOn")) }),
          ...(given.evened && { evened: true }),
          depth: number("depth"),
          warmUpMs: 30,
          measureMs: number("measure"),
          jobs: scalingJobs,
        });
        results.push(...found);
        for (const { job, operationsPerSecond } of found) {
          process.stderr.write(`${bricks} bricks, ${job}: ${Math.round(operationsPerSecond)}/s\n`);
        }
      }
      process.stdout.write(
        `${table(["job", "bricks", "per second", "linear"], rowsOf(results))}\n`,
      );
    },
  )
  .parseAsync();

async function printRepair(seed: number): Promise<void> {
  const rows: (string | number)[][] = [];
  for (const [kib, count] of [
    [64, 4096],
    [4, 16_384],
  ] as const) {
    const { bytesPerSecond, messagesPerChunk } = await measureRepair(seed, kib * KiB, count);
    rows.push([`${kib} KiB`, Math.round(bytesPerSecond / MiB), messagesPerChunk.toFixed(2)]);
  }
  process.stdout.write(`${table(["chunks", "MiB/s", "messages a chunk"], rows)}\n`);
}

async function printFaults(seed: number, sizes: string[]): Promise<void> {
  const rows: number[][] = [];
  for (const size of sizes) {
    const bricks = parseOption("--bricks", size, wholeNumberSchema(10, limits.bricks.max));
    const found = await runFaults({ seed, bricks }, (line) => {
      const cpuS = Math.round((process.cpuUsage().user + process.cpuUsage().system) / 1e6);
      const residentMiB = Math.round(process.memoryUsage.rss() / MiB);
      process.stderr.write(`${line} (${cpuS} s of CPU, ${residentMiB} MiB)\n`);
    });
    const { volumes, reads, writes, reboots, rebuiltBytes, idleMessagesPerBrick } = found;
    const rounded = [rebuiltBytes / KiB, idleMessagesPerBrick].map(Math.round);
    rows.push([bricks, volumes, reads, writes, reboots, ...rounded]);
  }
  const counts = ["bricks", "volumes", "reads", "writes", "reboots", "KiB rebuilt"];
  const heads = [...counts, "idle messages/s a brick"];
  process.stdout.write(`${table(heads, rows)}\nAll invariants held.\n`);
}

async function printLeaders(seed: number, sizes: string[], madeOn: number): Promise<void> {
  const rows: number[][] = [];
  for (const size of sizes) {
    const bricks = parseOption("--bricks", size, wholeNumberSchema(3, limits.bricks.max));
    const found = await measureLeaders({ seed, bricks, madeOn: Math.min(bricks, madeOn) });
    rows.push([bricks, found.shards, found.leaders, Math.round(found.idleMessagesPerBrick)]);
  }
  const heads = ["bricks", "shards", "bricks that lead", "idle messages/s a brick"];
  process.stdout.write(`${table(heads, rows)}\n`);
}

function rowsOf(results: readonly ScalingResult[]): (string | number)[][] {
  return scalingJobs.flatMap(({ name }) =>
    results
      .filter(({ job }) => job === name)
      .map((result) => [
        result.job,
        result.bricks,
        Math.round(result.operationsPerSecond),
        linearityOf(result, results)?.toFixed(2) ?? "",
      ]),
  );
}
