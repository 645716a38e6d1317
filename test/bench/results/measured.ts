import type { StageBudget } from "./stages.ts";

/** The result of one fio job on one target: a single round, or the median of several. */
export interface Measured
  extends Omit<JobResult, "writtenBytes" | "writeCount" | "commandCount" | "maxUs"> {
  target: string;
  job: string;
  depth: number;
  /** CPU time of all processes of the target. */
  cpuUsPerCommand: number;
  /** The part of that time on the gateway's main thread; null for targets without a gateway. */
  gatewayUsPerCommand?: number | null;
  memoryBytes: number;
  /** Bytes written to disk for each byte that the client wrote; null for reads. */
  diskBytesPerByte: number | null;
  /** Flushes of all bricks for each write; null for reads and for other targets. */
  flushesPerWrite?: number | null;
  stages?: StageBudget[];
}

/** What --json writes, and --compare and --from read. */
export interface BenchResult {
  machine: string;
  bricks: number;
  seconds: number;
  warmUpSeconds?: number;
  rounds: number;
  sessions?: number;
  volumes?: number;
  memory?: number | null;
  measured: Measured[];
}

/** The rates and percentiles of commands that the bench has timed without fio. */
export function figuresOfTimes(
  tookMs: readonly number[],
  { blockBytes, seconds }: { blockBytes: number; seconds: number },
): Pick<Measured, "iops" | "megabytesPerSecond" | "p50Us" | "p99Us" | "p999Us"> {
  const sorted = tookMs.toSorted((a, b) => a - b);
  const quantileUs = (part: number) => sorted[Math.floor(part * (sorted.length - 1))]! * 1000;
  const iops = sorted.length / seconds;
  return {
    iops,
    megabytesPerSecond: (iops * blockBytes) / 1e6,
    p50Us: quantileUs(0.5),
    p99Us: quantileUs(0.99),
    p999Us: quantileUs(0.999),
  };
}

/** One result for each job and target, with the median of each figure. */
export function mediansOf(rounds: readonly Measured[]): Measured[] {
  const byJob = Map.groupBy(rounds, jobAndTarget);
  return [...byJob.values()].map((same) => {
    const of = (figure: (result: Measured) => number) => median(same.map(figure));
    const known = (figure: (result: Measured) => number | null) => {
      const figures = same.map(figure).filter((value) => value !== null);
      return figures.length === 0 ? null : median(figures);
    };
    return {
      ...same[0]!,
      iops: of((result) => result.iops),
      megabytesPerSecond: of((result) => result.megabytesPerSecond),
      p50Us: of((result) => result.p50Us),
      p99Us: of((result) => result.p99Us),
      p999Us: of((result) => result.p999Us),
      cpuUsPerCommand: of((result) => result.cpuUsPerCommand),
      gatewayUsPerCommand: known((result) => result.gatewayUsPerCommand ?? null),
      memoryBytes: Math.max(...same.map((result) => result.memoryBytes)),
      diskBytesPerByte: known((result) => result.diskBytesPerByte),
      flushesPerWrite: known((result) => result.flushesPerWrite ?? null),
      stages: medianStages(same),
    };
  });
}

function medianStages(rounds: readonly Measured[]): StageBudget[] {
  const all = rounds.flatMap(({ stages }) => stages ?? []);
  const byStep = Map.groupBy(all, ({ op, stage }) => `${op}/${stage}`);
  return [...byStep.values()].map((same) => {
    const of = (figure: (budget: StageBudget) => number) => median(same.map(figure));
    return {
      ...same[0]!,
      count: of((budget) => budget.count),
      meanUs: of((budget) => budget.meanUs),
      p99Us: of((budget) => budget.p99Us),
    };
  });
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

function jobAndTarget({ job, depth, target }: Measured): string {
  return `${job}/${depth}/${target}`;
}

/** The result of another target for the same job and depth. */
function resultOfTarget(
  measured: readonly Measured[],
  row: Measured,
  target: string,
): Measured | undefined {
  const key = jobAndTarget({ ...row, target });
  return measured.find((other) => jobAndTarget(other) === key);
}

const MiB = 1024 * 1024;

export const resultHeads = [
  "job",
  "depth",
  "target",
  "IOPS",
  "MB/s",
  "p50 us",
  "p99 us",
  "p99.9 us",
  "us/cmd",
  "gateway",
  "MiB",
  "disk",
  "flush",
  "of tgtd",
  "of Ceph",
  "before",
];

/** The last column compares with `before`, the results of an earlier run. */
export function resultRows(
  measured: readonly Measured[],
  before: readonly Measured[] | null,
): (string | number)[][] {
  return measured.map((row) => {
    const was = before === null ? undefined : resultOfTarget(before, row, row.target);
    return [
      row.job,
      row.depth,
      row.target,
      Math.round(row.iops),
      row.megabytesPerSecond.toFixed(1),
      Math.round(row.p50Us),
      Math.round(row.p99Us),
      Math.round(row.p999Us),
      Math.round(row.cpuUsPerCommand),
      row.gatewayUsPerCommand?.toFixed(0) ?? "",
      Math.round(row.memoryBytes / MiB),
      row.diskBytesPerByte === null ? "" : row.diskBytesPerByte.toFixed(2),
      row.flushesPerWrite?.toFixed(2) ?? "",
      ratioText(row, resultOfTarget(measured, row, "tgtd")),
      ratioText(row, resultOfTarget(measured, row, "Ceph")),
      ratioText(row, was),
    ];
  });
}

/** The IOPS ratio of two results as text, or "" if there is nothing to compare with. */
function ratioText(row: Measured, other: Measured | undefined): string {
  return other === undefined || other === row ? "" : `${(row.iops / other.iops).toFixed(2)}x`;
}

export interface JobResult {
  iops: number;
  megabytesPerSecond: number;
  p50Us: number;
  p99Us: number;
  p999Us: number;
  /** The latency of the slowest command. */
  maxUs: number;
  /** Bytes written by the client. */
  writtenBytes: number;
  writeCount: number;
  commandCount: number;
  clientCpuPercent: number;
}
