import type { Measured } from "../results/measured.ts";
import type { ClusterPlan } from "../targets/cluster-target.ts";
import type { Job } from "./jobs.ts";
import type { JobOptions } from "./measure.ts";

/**
 * Runs two builds under the same job at the same time. Other load on the machine slows both alike,
 * so their ratio is stable, while figures of successive runs differ by a third or more.
 */

/** The first request to a build's process. Each later request is one job. */
export interface BuildSetup extends JobOptions {
  /** Path of the other build's `endisk`; null for this build. */
  program: string | null;
  plan: ClusterPlan;
}

export type BuildRequest = { side: BuildSetup } | { job: Job };
/** A reply from a build's process. `measured` is null if the job only filled the volume. */
export type BuildReply = { ready: true } | { measured: Measured | null } | { failed: string };

/** The results of both builds for one job in one round. */
export interface ResultPair {
  readonly here: Measured;
  readonly there: Measured;
}

export const pairHeads = [
  "job",
  "depth",
  "IOPS here",
  "there",
  "IOPS",
  "us/cmd here",
  "there",
  "us/cmd",
  "p99",
  "MiB",
  "IOPS by round",
];

/** One row for each job: figures of its last round, and mean ratios of all rounds. */
export function pairRows(pairs: readonly ResultPair[]): (string | number)[][] {
  const byJob = Map.groupBy(pairs, ({ here }) => `${here.job}, ${here.depth}`);
  return [...byJob.values()].map((rounds) => {
    const { here, there } = rounds.at(-1)!;
    const ratios = (of: (result: Measured) => number) =>
      rounds.map((pair) => of(pair.here) / of(pair.there));
    const iops = ratios((result) => result.iops);
    return [
      here.job,
      here.depth,
      Math.round(here.iops),
      Math.round(there.iops),
      times(geometricMean(iops)),
      Math.round(here.cpuUsPerCommand),
      Math.round(there.cpuUsPerCommand),
      times(geometricMean(ratios((result) => result.cpuUsPerCommand))),
      times(geometricMean(ratios((result) => result.p99Us))),
      times(geometricMean(ratios((result) => result.memoryBytes))),
      iops.map((ratio) => ratio.toFixed(2)).join(" "),
    ];
  });
}

function times(ratio: number): string {
  return `${ratio.toFixed(2)}x`;
}

/** The right mean for ratios: 2 and 0.5 average to 1. */
function geometricMean(values: readonly number[]): number {
  return Math.exp(values.reduce((sum, value) => sum + Math.log(value), 0) / values.length);
}
