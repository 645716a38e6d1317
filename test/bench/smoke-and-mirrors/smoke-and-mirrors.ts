import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Command } from "commander";
import { parseOption, wholeNumberSchema } from "../../../tools/endisk/command-line/options.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { barChart } from "../results/svg.ts";
import { paperCode } from "./experiments.ts";
import { Disasters, type Figure, figures, losses } from "./figures.ts";
import { judgeDisasters, judgeGain, judgeGoodput, judgeLatency } from "./targets.ts";

/** Repeats the evaluation of "Smoke and Mirrors" (FAST 2009) with END's link in virtual time. */

const introduction = `END's sender and receiver on a simulated line of 100 Mbit/s, with FEC (8, 3). TCP is a model.
The paper had 1 Gbit/s and Reno. Its findings are from its text; no value was read off a plot.`;

const conclusion = `The tenfold gain in throughput holds against Reno and CUBIC, and not against BBR, which is
faster than FEC. On this slow line it needs 50 ms at 0.1 % loss, or more loss at 25 ms.
What FEC adds even to BBR: a write survives packet loss when its sender is gone.`;

const say = (text: string) => process.stdout.write(`${text}\n`);

export function addSmokeAndMirrors(bench: Command): void {
  bench
    .command("smoke-and-mirrors")
    .description("Simulate a mirror's link, and print figures 6 to 11 of Smoke and Mirrors")
    .option(
      "--seeds <N>",
      "disasters for each point of figures 6 and 7; the targets name 200",
      "10",
    )
    .option("--plot <DIR>", "draw the figures as SVG files in DIR", ".cache/smoke-and-mirrors")
    .action((given: { seeds: string; plot: string }) => {
      const seeds = parseOption("--seeds", given.seeds, wholeNumberSchema(1, 10_000));
      mkdirSync(given.plot, { recursive: true });
      const disasters = new Disasters(seeds);
      say(introduction);
      for (const make of figures) {
        const figure = make(disasters);
        say(`\n${figureText(figure)}`);
        writeFileSync(join(given.plot, `smoke-and-mirrors-${figure.number}.svg`), draw(figure));
      }
      const verdicts = [
        ...losses.map((loss) => judgeDisasters(loss, disasters.of(loss, paperCode))),
        ...[judgeGoodput, judgeGain, judgeLatency].map((judge) => judge(1)),
      ];
      say("\nTargets");
      for (const { target, found, isMet } of verdicts) {
        say(`${isMet ? "met   " : "MISSED"}  ${target}\n        found: ${found}`);
      }
      say(`\n${conclusion}\nThe pictures are in ${given.plot}.`);
      if (verdicts.some(({ isMet }) => !isMet)) process.exitCode = 1;
    });
}

function cellText({ value, note }: { value: number; note?: string }): string {
  const digits = value === 0 || value >= 100 ? 0 : value < 1 ? 2 : 1;
  return value.toFixed(digits) + (note === undefined ? "" : ` (${note})`);
}

function figureText({ number, title, unit, columns, rows, paper, remark }: Figure): string {
  return [
    `Figure ${number}: ${title} (${unit})`,
    table(
      ["", ...columns],
      rows.map(({ label, cells }) => [label, ...cells.map(cellText)]),
    ),
    `The paper: ${paper}`,
    ...(remark === undefined ? [] : [`Here: ${remark}`]),
  ].join("\n");
}

function draw({ title, unit, columns, rows, isLogarithmic }: Figure): string {
  const groups = rows.map(({ label, cells }) => ({
    label,
    bars: cells.map(({ value }, series) => ({ label: cellText({ value }), value, series })),
  }));
  return barChart({ title, unit, series: columns, groups, logarithmic: isLogarithmic });
}
