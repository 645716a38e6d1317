import { Prng } from "../../../brick/platform/prng.ts";
import { traceMeanings } from "../../../brick/platform/traces.ts";
import type { ConvergenceCounts } from "./convergence.ts";
import { damageCount } from "./disk-trouble.ts";
import { type PartitionKind, partitionKinds } from "./partitions.ts";
import type { SimulationReport } from "./simulate.ts";

const corruptionKinds = [
  "flips",
  "unreadable",
  "lostWrites",
  "misdirected",
  "rotten",
  "lostFiles",
] as const;
type CorruptionKind = (typeof corruptionKinds)[number];

/** Totals of many runs. */
export interface SoakSum {
  runs: number;
  violations: number;
  simulatedMs: number;
  reboots: number;
  powerCuts: number;
  /** Partitions of all kinds. */
  partitions: number;
  partitionsByKind: Record<PartitionKind, number>;
  /** The distinct partitions seen. Two differ if they break different links. */
  partitionShapes: Set<string>;
  convergence: ConvergenceCounts;
  clogs: number;
  halfOpen: number;
  freezes: number;
  diskFailures: number;
  corruptions: number;
  corruptionsByKind: Record<CorruptionKind, number>;
  losses: number;
  operations: number;
  /** The decisions that no brick has taken in any run. */
  unreachedTraces: string[];
}

export function noRuns(): SoakSum {
  return {
    runs: 0,
    violations: 0,
    simulatedMs: 0,
    reboots: 0,
    powerCuts: 0,
    partitions: 0,
    partitionsByKind: { split: 0, oneWay: 0, pair: 0, gateway: 0, flapping: 0, bridge: 0 },
    partitionShapes: new Set(),
    convergence: { converged: 0, convergeMsLongest: 0 },
    clogs: 0,
    halfOpen: 0,
    freezes: 0,
    diskFailures: 0,
    corruptions: 0,
    corruptionsByKind: {
      flips: 0,
      unreadable: 0,
      lostWrites: 0,
      misdirected: 0,
      rotten: 0,
      lostFiles: 0,
    },
    losses: 0,
    operations: 0,
    unreachedTraces: Object.keys(traceMeanings),
  };
}

export function addRun(sum: SoakSum, report: SimulationReport): void {
  const { faults, counts, counters, contest } = report;
  sum.runs += 1;
  sum.unreachedTraces = sum.unreachedTraces.filter((name) => !report.reachedTraces.includes(name));
  sum.violations += report.violation === null ? 0 : 1;
  sum.simulatedMs += report.simulatedMs;
  sum.reboots += report.reboots;
  sum.powerCuts += faults.powerCuts;
  sum.partitions += faults.partitions;
  for (const kind of partitionKinds) sum.partitionsByKind[kind] += report.partitions[kind];
  for (const shape of report.partitionShapes) sum.partitionShapes.add(shape);
  const { converged, convergeMsLongest } = report.convergence;
  sum.convergence.converged += converged;
  sum.convergence.convergeMsLongest = Math.max(
    sum.convergence.convergeMsLongest,
    convergeMsLongest,
  );
  sum.clogs += faults.clogs;
  sum.freezes += faults.freezes + faults.slow;
  sum.diskFailures += faults.failures;
  sum.halfOpen += faults.halfOpen;
  for (const kind of corruptionKinds) sum.corruptionsByKind[kind] += faults[kind];
  sum.corruptions += damageCount(faults);
  sum.losses += faults.lost;
  sum.operations += counts.reads + counts.writes + counts.unmaps + report.copies + report.resets;
  sum.operations += counters.written + counters.miscompares + counters.bits;
  sum.operations += contest.preempts + contest.writes + contest.conflicts;
}

/** Assumed events per year in a real cluster, to express a soak in years of operation. */
const yearly = {
  reboots: 52,
  partitions: 12,
  corruptions: 4,
  losses: 2,
  powerCuts: 1,
  operations: 20_000,
} as const satisfies Partial<Record<keyof SoakSum, number>>;

/** The years of real operation that the simulated events equal, judged by the rarest kind. */
export function clusterYears(sum: SoakSum): number {
  const ratios = Object.entries(yearly).map(
    ([kind, count]) => sum[kind as keyof typeof yearly] / count,
  );
  return Math.min(...ratios);
}

/** The options of one run; its output line repeats them for `npm run sim -- LINE`. */
export interface SoakRun {
  readonly seed: number;
  readonly bricks: number;
  readonly hours: number;
  readonly pauseMsMax: number;
}

/** `given` holds the options common to all runs; the rest is drawn from the seed. */
export function drawRun(seed: number, given: Partial<SoakRun>): SoakRun {
  const prng = new Prng(seed + 0.1875 * 2 ** 32);
  const bricks = prng.between(3, 8);
  const hours = prng.pick([0.02, 0.05, 0.1, 0.2]);
  const pauseMsMax = prng.pick([200, 1_000, 2_000]);
  return { seed, bricks, hours, pauseMsMax, ...given };
}

export function runLine(run: SoakRun, report: SimulationReport): string {
  const { reboots, faults, codes, tenant } = report;
  const happened = Object.entries({ reboots, ...faults, ...codes, ...tenant })
    .filter(([, count]) => count > 0)
    .map(([name, count]) => `${name} ${count}`);
  const { seed, bricks, hours, pauseMsMax } = run;
  const options = `--seed ${seed} --bricks ${bricks} --hours ${hours} --pause ${pauseMsMax}`;
  const verdict = report.violation === null ? "ok" : `VIOLATED: ${report.violation}`;
  return `${options}  hash=${report.hash}  ${happened.join(", ")}  ${verdict}`;
}

function corruptionText(sum: SoakSum): string {
  const { flips, unreadable, lostWrites, misdirected, rotten, lostFiles } = sum.corruptionsByKind;
  return `${flips} bit flips, ${unreadable} unreadable, ${lostWrites} lost and ${misdirected} misdirected writes, ${rotten} in the index, ${lostFiles} lost files`;
}

function partitionText(sum: SoakSum): string {
  const { split, oneWay, pair, gateway, flapping, bridge } = sum.partitionsByKind;
  const { converged, convergeMsLongest } = sum.convergence;
  const kinds = `${split} minority, ${oneWay} one-way, ${pair} pair, ${gateway} gateway, ${flapping} flapping, ${bridge} bridge`;
  const whole = `${converged} whole again within ${(convergeMsLongest / 1000).toFixed(1)} s`;
  return `${kinds}; ${sum.partitionShapes.size} distinct; ${whole}`;
}

export function sumLine(sum: SoakSum): string {
  const days = (sum.simulatedMs / 86_400_000).toFixed(2);
  const counts = [
    `${sum.runs} runs`,
    `${sum.operations} operations`,
    `${sum.reboots} reboots`,
    `${sum.powerCuts} power cuts of all bricks`,
    `${sum.partitions} partitions (${partitionText(sum)})`,
    `${sum.clogs} clogs`,
    `${sum.halfOpen} half-open connections`,
    `${sum.freezes} freezes and slow disks`,
    `${sum.diskFailures} failing disks`,
    `${sum.corruptions} corruptions (${corruptionText(sum)})`,
    `${sum.losses} permanent losses`,
  ];
  const years = `events of ${clusterYears(sum).toFixed(2)} cluster-years in ${days} simulated days`;
  return `${counts.join(", ")}: ${years}; ${sum.violations} violations`;
}
