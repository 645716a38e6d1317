import { MiB } from "../../brick/sizes.ts";
import { median } from "../bench/results/measured.ts";
import { type RunRecord, type SiteSample, siteNames, type Transaction } from "./record.ts";

/** Decides whether an endurance run has passed. */

export interface Verdict {
  readonly holds: boolean;
  readonly text: string;
}

/** What a copy of the database has of one client, which numbers its transactions from 1 on. */
export interface ClientHistory {
  readonly client: number;
  readonly count: number;
  readonly last: number;
}

/** A copy must hold every acknowledged transaction. It may hold later ones, but without a gap. */
export function judgeHistory(
  acknowledged: readonly Transaction[],
  found: readonly ClientHistory[],
): Verdict {
  let missing = found.reduce((sum, { count, last }) => sum + last - count, 0);
  for (const [client, own] of Map.groupBy(acknowledged, ({ client }) => client)) {
    const last = found.find((history) => history.client === client)?.last ?? 0;
    missing += Math.max(0, own.length - last);
  }
  return {
    holds: missing === 0 && acknowledged.length > 0,
    text: `${missing} of ${acknowledged.length} acknowledged transactions are missing`,
  };
}

/** Linux gives a command this long before it aborts it. */
const pauseMsMax = 30_000;

export function judgePauses({ startMs, transactions }: RunRecord): Verdict {
  const pausesMs = transactions
    .map(({ endMs }, at) => endMs - (transactions[at - 1]?.endMs ?? startMs))
    .filter((gapMs) => gapMs > 1000);
  const longestMs = Math.max(0, ...pausesMs);
  const seconds = Math.round(pausesMs.reduce((sum, ms) => sum + ms, 0) / 1000);
  const longest = `the longest took ${(longestMs / 1000).toFixed(1)} s`;
  return {
    holds: longestMs < pauseMsMax,
    text: `${pausesMs.length} pauses of over a second took ${seconds} s together; ${longest}`,
  };
}

/** The share of a site's samples in which a problem may show. Others must never show. */
const problemSharesMax: Readonly<Record<string, number>> = {
  recovery_key_unconfirmed: 1,
  space_low: 1,
  writes_throttled: 1,
  // The samples are taken between the faults, so these are their last effects.
  shards_degraded: 0.25,
  commands_stalled: 0.1,
  mirror_unprotected: 0.1,
  mirror_failing: 0.1,
  // The secondary says this of a mirror that has been unprotected for a minute.
  mirror_behind: 0.05,
  brick_behind: 0.1,
  brick_starved: 0.05,
  memory_small: 0.05,
};

/** Judges what `endisk status` has reported, and whether a returning brick has caused copies. */
export function judgeHealth({ samples }: RunRecord): Verdict[] {
  return [...Map.groupBy(samples, ({ site }) => site)].flatMap(([site, own]) => {
    const codes = own.flatMap(({ problems }) => [...new Set(problems.map(({ code }) => code))]);
    const bytes = Math.max(...own.map(({ repairedBytes }) => repairedBytes));
    return [
      { holds: bytes === 0, text: `${site}: repairs have copied ${bytes} bytes` },
      ...[...Map.groupBy(codes, (code) => code)].map(([code, { length }]) => ({
        holds: length <= (problemSharesMax[code] ?? 0) * own.length,
        text: `${site}: ${code} in ${length} of ${own.length} samples`,
      })),
    ];
  });
}

const fullPercentRange = [70, 82] as const;

/** The run proves little unless the bricks were as full as planned. */
export function judgeFullness({ samples }: RunRecord): Verdict {
  const percents = samples
    .filter(({ site }) => site === "primary")
    .map(({ usedBytes, capacityBytes }) => Math.round((100 * usedBytes) / capacityBytes));
  const percent = median(percents);
  return {
    holds: percent >= fullPercentRange[0] && percent <= fullPercentRange[1],
    text: `the bricks were ${percent} % full in the median, and ${Math.max(...percents)} % at most`,
  };
}

interface Gauge {
  readonly name: string;
  readonly read: (sample: SiteSample) => number;
  /** The growth that counts as noise, from the earlier value. */
  readonly noise: (before: number) => number;
}

const twentieth = (before: number) => before / 20;
const beyondData = (bytes: number, { dataBytes, capacityBytes }: SiteSample) =>
  (100 * (bytes - dataBytes)) / capacityBytes;

const gauges: readonly Gauge[] = [
  { name: "memory of brick 1, MiB", read: (at) => at.oldest.memoryBytes / MiB, noise: twentieth },
  { name: "memory of all, MiB", read: (at) => at.all.memoryBytes / MiB, noise: twentieth },
  { name: "open files of brick 1", read: (at) => at.oldest.openFiles, noise: twentieth },
  {
    // A restarted brick opens its segments again as it needs them, faster or slower with its load.
    name: "open files of all, without log segments",
    read: ({ all }) => all.openFiles - all.openSegments,
    noise: twentieth,
  },
  {
    name: "used space beyond the data, %",
    read: (at) => beyondData(at.usedBytes, at),
    noise: () => 2,
  },
  {
    // The logs have their full size from the start, so new data are no reason to grow.
    name: "folders, % of the capacity",
    read: (at) => (100 * at.folderBytes) / at.capacityBytes,
    noise: () => 2,
  },
];

const mean = (values: number[]) => values.reduce((sum, value) => sum + value, 0) / values.length;

/**
 * Compares the means of the last two quarters of the run, which have the same faults. A median
 * would jump, because the backup process runs for about half of the time.
 */
export function judgeGrowth({ startMs, endMs, samples }: RunRecord): Verdict[] {
  return siteNames.flatMap((name) => {
    const quarters = Map.groupBy(
      samples.filter(({ site }) => site === name),
      ({ atMs }) => Math.floor((4 * (atMs - startMs)) / (endMs - startMs)),
    );
    return gauges.map((gauge) => {
      const means = [0, 1, 2, 3].map((at) => mean((quarters.get(at) ?? []).map(gauge.read)));
      const [, , third, fourth] = means;
      const figures = means.map((value) => Number(value.toFixed(1))).join(", ");
      return {
        holds: fourth! <= third! + gauge.noise(third!),
        text: `${name}: ${gauge.name}, by quarter: ${figures}`,
      };
    });
  });
}

/** Headers of chunks, the map and garbage that is not yet counted may take this much. */
const spaceLeftPercentMax = 2;

/**
 * Judges the primary's samples since its snapshots were deleted. Under load, some garbage counts as
 * used until the next round of garbage collection. So the lowest value shows what never comes back.
 */
export function judgeSpaceLeft({ samples }: RunRecord, deletedMs: number): Verdict {
  const percents = samples
    .filter(({ site, atMs }) => site === "primary" && atMs >= deletedMs)
    .map((sample) => beyondData(sample.usedBytes, sample));
  const percent = Math.min(...percents);
  return {
    holds: percent <= spaceLeftPercentMax,
    text: `primary: without snapshots, used space beyond the data fell to ${percent.toFixed(1)} %`,
  };
}
