import { parseArgs } from "node:util";
import { type DialGroup, dialGroups } from "./engine/fault-dials.ts";
import type { SimulationReport } from "./engine/simulate.ts";
import { loadSmallBatches } from "./engine/small-batches.ts";

const help = `npm run sim -- [--seed N] [--bricks N] [--hours H] [--pause MS] [--clients N] [--dials LIST] [--damage MS] [--gc MS] [--log]
npm run sim -- --soak [--minutes M] [--runs N] [--record FILE] [--seed N] [--bricks N] [--hours H] [--pause MS] [--dials LIST] [--damage MS]
npm run sim -- --together [--seed N] [--runs N] [--log]

Runs a whole cluster in the simulator: simulated clock, network and disks, the product's own code.
The same options always give the same hash. Exit status: 0 when every invariant held, 1 when one was
violated (it is printed), 2 when the options are wrong.

  --seed N      which run (default: a random one, printed)
  --bricks N    bricks in the cluster, 1 to 9 (default 5)
  --hours H     simulated hours under faults (default 1)
  --pause MS    longest pause between an initiator's operations (default 2000)
  --clients N   virtual initiators (default 4)
  --dials LIST  faults that may be drawn besides crashes, power cuts, partitions and freezes:
                any of ${dialGroups.join(",")}, or "all" (default), or "none"
  --damage MS   damage stored data at this interval, while a readable copy of everything is left
                (default: as drawn)
  --gc MS       collect garbage all the time, with epochs of this length and a client that reuses
                garbage chunks, and check its promises (default: the usual pace)
  --log         print the bricks' logs, with the simulated time in ms
  --soak        run one seed after another (from --seed, or a random one). Each prints a line that
                begins with the options that repeat it; the totals follow at the end. Bricks (3 to
                8), hours and pause are drawn unless they are given
  --minutes M   real time after which a soak ends (default: when it is interrupted)
  --runs N      number of runs after which a soak ends
  --record FILE keep totals in this file: the next soak continues with the next seed and adds to
                them. Use one file for each kind of run
  --together    use all features together on full bricks, and check that their work ends; one run,
                or --runs seeds in a row
  --small-batches
                in any kind of run: bricks do long work a few records at a time, so that faults
                interrupt it as they would on large volumes
`;

function number(
  name: string,
  text: string | undefined,
  fallback: number,
  min: number,
  max: number,
) {
  const value = text === undefined ? fallback : Number(text);
  if (!Number.isFinite(value) || value < min || value > max) {
    process.stderr.write(`--${name} ${text}: must be a number from ${min} to ${max}\n\n${help}`);
    process.exit(2);
  }
  return value;
}

function dialsOf(text: string): readonly DialGroup[] {
  if (text === "all") return dialGroups;
  if (text === "none") return [];
  const names = text.split(",");
  const groups = dialGroups.filter((group) => names.includes(group));
  if (groups.length === names.length) return groups;
  process.stderr.write(`--dials ${text}: there are ${dialGroups.join(", ")}\n\n${help}`);
  process.exit(2);
}

function summary(report: SimulationReport): string {
  const { counts, counters, contest, faults, dials } = report;
  const minutes = (report.simulatedMs / 60_000).toFixed(1);
  const faultText = Object.entries(counts.faults).map(([code, count]) => `${count} ${code}`);
  const happened = Object.entries(faults).map(([name, count]) => `${name} ${count}`);
  return [
    `simulated ${minutes} minutes: ${counts.reads} reads, ${counts.writes} writes, ${counts.unmaps} unmaps${faultText.length > 0 ? `; ended with ${faultText.join(", ")}` : ""}`,
    `COMPARE AND WRITE: ${counters.written} written, ${counters.miscompares} miscompares; ORWRITE: ${counters.bits} bits set; ${report.copies} copies`,
    `reservation contest: ${contest.preempts} preempts, ${contest.writes} writes, ${contest.conflicts} conflicts; ${report.resets} resets; ${report.failovers} failovers`,
    `status: ${report.status.answers} answers, ${report.status.judged} of them while a promise was broken`,
    `snapshots: ${JSON.stringify(report.snapshots)}`,
    ...(report.codes === null ? [] : [`codes: ${JSON.stringify(report.codes)}`]),
    ...(report.tenant === null ? [] : [`project: ${JSON.stringify(report.tenant)}`]),
    `faults: ${report.reboots} reboots, ${happened.join(", ")}; loss ${dials.lossChance}, duplicates ${dials.duplicateChance}, reordering ${dials.reorderChance}`,
    ...(report.gc === null ? [] : [`garbage: ${JSON.stringify(report.gc)}`]),
    `chunk bytes copied after reboots ${report.copiedBytes}, settled ${report.settleBytes}; map bytes transferred ${report.transferBytes}; grains compacted ${report.compactedGrains}`,
  ].join("\n");
}

const { values } = parseArgs({
  options: {
    seed: { type: "string" },
    bricks: { type: "string" },
    hours: { type: "string" },
    pause: { type: "string" },
    clients: { type: "string" },
    dials: { type: "string" },
    minutes: { type: "string" },
    runs: { type: "string" },
    record: { type: "string" },
    together: { type: "boolean" },
    "small-batches": { type: "boolean" },
    soak: { type: "boolean" },
    damage: { type: "string" },
    gc: { type: "string" },
    log: { type: "boolean" },
    help: { type: "boolean", short: "h" },
  },
});
if (values.help) {
  process.stdout.write(help);
  process.exit(0);
}
const seed = number("seed", values.seed, Math.floor(Math.random() * 2 ** 31), 0, 2 ** 48);
const bricks = number("bricks", values.bricks, 5, 1, 9);
const hours = number("hours", values.hours, 1, 0.001, 24 * 365);
const clients = number("clients", values.clients, 4, 1, 64);
const dials = dialsOf(values.dials ?? "all");
const say = values.log ? (line: string) => process.stdout.write(`${line}\n`) : null;
const pauseMsMax = number("pause", values.pause, 2000, 1, 3_600_000);
const gcEveryMs = number("gc", values.gc, 0, 0, 3_600_000);
const damageEveryMs = number("damage", values.damage, 0, 0, 3_600_000);
const common = {
  clients,
  dials,
  ...(damageEveryMs > 0 && { damageEveryMs }),
  ...(gcEveryMs > 0 && { gcEveryMs }),
};

if (values["small-batches"]) await loadSmallBatches();
const linePrefix = values["small-batches"] ? "--small-batches " : "";
// These import the product, so they must come after the choice of its batches.
const { simulate } = await import("./engine/simulate.ts");
const { addRun, drawRun, noRuns, runLine, sumLine } = await import("./engine/soak.ts");
const { readRecord, writeRecord } = await import("./engine/soak-record-io.ts");
const { runTogether } = await import("./together/together-run.ts");

async function runOne(): Promise<boolean> {
  const listed = dials.length === dialGroups.length ? "all" : dials.join(",") || "none";
  const options = `bricks=${bricks} hours=${hours} pause=${pauseMsMax} clients=${clients} dials=${listed}`;
  process.stdout.write(`${linePrefix}seed=${seed} ${options}\n`);
  const report = await simulate({ seed, bricks, hours, pauseMsMax, ...common }, say);
  process.stdout.write(`${summary(report)}\nhash=${report.hash}\n`);
  if (report.violation !== null) process.stdout.write(`VIOLATED: ${report.violation}\n`);
  return report.violation === null;
}

async function soak(): Promise<boolean> {
  const minutes = number("minutes", values.minutes, Number.MAX_SAFE_INTEGER, 0, 2 ** 53);
  const runs = number("runs", values.runs, Number.MAX_SAFE_INTEGER, 1, 2 ** 53);
  const endMs = performance.now() + minutes * 60_000;
  const given = {
    ...(values.bricks !== undefined && { bricks }),
    ...(values.hours !== undefined && { hours }),
    ...(values.pause !== undefined && { pauseMsMax }),
  };
  const { record: path } = values;
  const record = path === undefined ? { sum: noRuns(), seedNext: seed } : readRecord(path, seed);
  const { sum } = record;
  const end = () => {
    process.stdout.write(`traces never reached: ${sum.unreachedTraces.join(", ") || "none"}\n`);
    process.stdout.write(`${sumLine(sum)}\n`);
    process.exit(sum.violations === 0 ? 0 : 1);
  };
  process.once("SIGINT", end);
  process.once("SIGTERM", end);
  while (performance.now() < endMs && sum.runs < runs) {
    const run = drawRun(record.seedNext, given);
    const report = await simulate({ ...run, ...common }, say);
    addRun(sum, report);
    record.seedNext += 1;
    if (path !== undefined) writeRecord(path, record);
    process.stdout.write(`${linePrefix}${runLine(run, report)}\n`);
  }
  end();
  return sum.violations === 0;
}

async function together(): Promise<boolean> {
  const other = Object.keys(values).find(
    (name) => !/^(together|seed|runs|log|small-batches)$/.test(name),
  );
  if (other !== undefined) {
    process.stderr.write(`--${other} does not apply to --together\n\n${help}`);
    process.exit(2);
  }
  const runs = number("runs", values.runs, 1, 1, 2 ** 32);
  let violations = 0;
  for (let at = seed; at < seed + runs; at += 1) {
    const { hash, counts, violation } = await runTogether(at, say);
    const happened = Object.entries(counts).map(([name, count]) => `${name} ${count}`);
    const verdict = violation === null ? "ok" : `VIOLATED: ${violation}`;
    process.stdout.write(
      `${linePrefix}--together --seed ${at}  hash=${hash}  ${happened.join(", ")}  ${verdict}\n`,
    );
    if (violation !== null) violations += 1;
  }
  process.stdout.write(`${runs} runs, ${violations} violations\n`);
  return violations === 0;
}

const run = values.together ? together : values.soak ? soak : runOne;
process.exit((await run()) ? 0 : 1);
