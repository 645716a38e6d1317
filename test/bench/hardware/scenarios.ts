import { GiB, KiB, MiB } from "../../../brick/sizes.ts";
import type { Job } from "../jobs/jobs.ts";
import { type Hardware, readShareOf } from "./hardware.ts";

/** What the bench does on modelled hardware: how volumes are prepared, and which jobs follow. */

function job(name: string, pattern: Job["pattern"], blockBytes: number, depth: number): Job {
  return { name, pattern, blockBytes, depth, isUnique: true };
}

/** Makes a volume a used one. Deep writes share their commits, which saves the processor. */
export const overwriteJob: Job = { ...job("overwrite", "randwrite", 8 * KiB, 128), prepares: 1 };

export const loneWriteJob = job("write-4k-d1", "randwrite", 4 * KiB, 1);
export const bulkJob = job("write-1m-d32", "randwrite", MiB, 32);

/** A guest with a modest load: 1,000 commands a second at the model's full speed. */
export function guestJob({ slowdown }: Hardware) {
  const ratesMax = [Math.ceil(700 / slowdown), Math.ceil(300 / slowdown)] as const;
  return { ...job("mix-8k-modest", "randrw", 8 * KiB, 16), ratesMax };
}

/**
 * Jobs run in this order, since large writes make a used volume new again. All are random, which
 * lets Ceph use several OSDs at a time.
 */
export const hardwareJobs: readonly Job[] = [
  job("read-1m", "randread", MiB, 8),
  job("read-4k-d1", "randread", 4 * KiB, 1),
  job("read-4k-d32", "randread", 4 * KiB, 32),
  loneWriteJob,
  job("write-4k-d32", "randwrite", 4 * KiB, 32),
  job("write-8k-d16", "randwrite", 8 * KiB, 16),
  job("mix-8k-d16", "randrw", 8 * KiB, 16),
  { ...job("write-8k-zipf", "randwrite", 8 * KiB, 16), zipf: 1.1 },
  { ...job("mix-8k-zipf", "randrw", 8 * KiB, 16), zipf: 1.1 },
  job("write-64k-d1", "randwrite", 64 * KiB, 1),
  job("write-1m", "randwrite", MiB, 8),
  bulkJob,
  job("write-1m-d64", "randwrite", MiB, 64),
];

export interface Scenario {
  /** The volumes fill most of the bricks, and were overwritten once in random 8 KiB. */
  readonly isUsed: boolean;
  /** The machine of each volume's client. */
  clients(machines: number): number[];
}

const lone = () => [1];
const onEach = (machines: number) => Array.from({ length: machines }, (_, at) => at + 1);
const outside = (machines: number) => [machines + 1];

export const scenarios = {
  new: { isUsed: false, clients: lone },
  "new-each": { isUsed: false, clients: onEach },
  "new-outside": { isUsed: false, clients: outside },
  used: { isUsed: true, clients: lone },
  "used-each": { isUsed: true, clients: onEach },
  "used-outside": { isUsed: true, clients: outside },
  rebuild: { isUsed: false, clients: lone },
  neighbour: { isUsed: false, clients: () => [1, 1] },
} as const satisfies Record<string, Scenario>;
export type ScenarioName = keyof typeof scenarios;

/** The bricks of the used scenarios. */
export interface UsedBricks {
  readonly capacityBytes: number;
  readonly fullPercent: number;
}

const newSizes = { capacityBytes: 16 * GiB, dataBytes: 512 * MiB };

/** The size of each brick and of each volume. Small disks add nothing to the volumes' size. */
export function sizesOf(scenario: Scenario, { machines, copies }: Hardware, used: UsedBricks) {
  const storedBytes = (machines * used.capacityBytes * used.fullPercent) / 100;
  const { capacityBytes, dataBytes } = scenario.isUsed
    ? { capacityBytes: used.capacityBytes, dataBytes: storedBytes / copies }
    : newSizes;
  // A rebuild must outlast its measurement, so the lost machine holds as much in any cluster.
  const factor = scenario === scenarios.rebuild ? (machines - 1) / 2 : 1;
  const volumeBytes =
    Math.floor((factor * dataBytes) / scenario.clients(machines).length / MiB) * MiB;
  const smallCapacityBytes = Math.max(capacityBytes / 8, 256 * MiB);
  return { capacityBytes, smallCapacityBytes, volumeBytes };
}

export const fullPercentDefault = 67;

/** The scenario's name in the results, which keeps runs on different bricks apart. */
export function scenarioText(name: ScenarioName, used: UsedBricks): string {
  if (!scenarios[name].isUsed) return name;
  const full = used.fullPercent === fullPercentDefault ? "" : ` ${used.fullPercent}%`;
  return `${name} ${used.capacityBytes / MiB}MiB${full}`;
}

/** Compaction comes in bursts, thousands of writes apart. The jobs that cause it must span some. */
export function defaultSeconds({ isUsed }: Scenario, job: Job): number {
  return isUsed && readShareOf(job) < 1 && job.depth > 1 && job.blockBytes < MiB ? 60 : 10;
}
