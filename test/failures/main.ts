import { Command } from "commander";
import { z } from "zod";
import { parseOption, parseOptional } from "../../tools/endisk/command-line/options.ts";
import { scenarios } from "./all-scenarios.ts";
import { roundsRow, roundsTable } from "./rounds.ts";
import { runScenario, stopRunning } from "./run-io.ts";

/**
 * `npm run dev -- failures`: injects real failures into real brick processes under a verified
 * load, and checks the results against END's guarantees.
 */

const countSchema = z
  .string()
  .regex(/^[1-9]\d{0,5}$/, "is not a whole number")
  .transform(Number);

// Stop the bricks if this process is interrupted.
for (const signal of ["SIGINT", "SIGTERM"] as const) {
  process.on(signal, async () => {
    await stopRunning();
    process.exit(1);
  });
}

await new Command("failures")
  .description("Break real bricks under verified load, and compare with what END promises")
  .option("--only <NAME...>", "run only these scenarios")
  .option("--rounds <N>", "rounds of each scenario (default: see --list)")
  .option("--seed <N>", "the same seed makes the same load", String(1 + (Date.now() % 1e6)))
  .option("--list", "list the scenarios and exit")
  .option("--verbose", "print the errors that the load sees")
  .action(
    async (given: {
      only?: string[];
      rounds?: string;
      seed: string;
      list?: true;
      verbose?: true;
    }) => {
      if (given.list) {
        for (const { name, rounds, about } of scenarios) say(`${name} (${rounds}): ${about}`);
        return;
      }
      const rounds = parseOptional("--rounds", given.rounds, countSchema);
      const seed = parseOption("--seed", given.seed, countSchema);
      const unknown = given.only?.find(
        (name) => !scenarios.some((scenario) => scenario.name === name),
      );
      if (unknown !== undefined) throw new Error(`no scenario ${unknown}; see --list`);
      const chosen = scenarios.filter(({ name }) => given.only?.includes(name) ?? true);
      const log = given.verbose ? say : () => {};
      const rows: (string | number)[][] = [];
      let kept = true;
      for (const scenario of chosen) {
        say(`${scenario.name}: ${scenario.about}`);
        const count = (scenario.once ? null : rounds) ?? scenario.rounds;
        const ran = await runScenario(scenario, { rounds: count, seed, log, say });
        for (const what of ran.broken) say(`  BROKEN ${what}`);
        rows.push(roundsRow(scenario.name, ran.rounds));
        kept &&= ran.broken.length === 0;
      }
      say(`\n${roundsTable(rows)}`);
      process.exitCode = kept ? 0 : 1;
    },
  )
  .parseAsync();

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
