import type { JobResult, Measured } from "../results/measured.ts";
import { stageBudgets } from "../results/stages.ts";
import type { Samples } from "../targets/prometheus.ts";
import type { Target } from "../targets/target.ts";
import { runFio } from "./fio.ts";
import type { Job } from "./jobs.ts";
import { cpuSeconds, diskBytes, memoryBytes } from "./process-cost.ts";

export interface JobOptions {
  readonly fio: string;
  readonly spanBytes: number;
  readonly seconds: number;
  /** The job runs this long before it is measured, to fill caches and compile code. */
  readonly warmUpSeconds: number;
}

/**
 * Runs the job and measures the target's CPU, memory, disk writes, flushes and stage latencies.
 * Returns null for a job that only fills the volume.
 */
export async function runJob(
  { fio, spanBytes, seconds, warmUpSeconds }: JobOptions,
  subject: Target,
  job: Job,
): Promise<Measured | null> {
  const { urls } = subject;
  if (job.prepares !== undefined) {
    await runFio({ fio, urls, job, spanBytes, seconds });
    return null;
  }
  await runFio({ fio, urls, job, spanBytes, seconds: warmUpSeconds, warmsUp: true });
  const pids = subject.pids();
  const scrapes = await subject.scrape();
  const before = { cpu: cpuSeconds(pids), disk: diskBytes() };
  const result = await runFio({ fio, urls, job, spanBytes, seconds });
  const spent = cpuSeconds(pids) - before.cpu;
  const written = diskBytes() - before.disk;
  const scrapesAfter = await subject.scrape();
  const { writtenBytes, writeCount, maxUs, ...figures } = result;
  return {
    target: subject.name,
    job: job.name,
    depth: job.depth,
    ...figures,
    cpuUsPerCommand: (spent * 1e6) / Math.max(1, result.iops * seconds),
    memoryBytes: memoryBytes(pids),
    diskBytesPerByte: writtenBytes === 0 ? null : written / writtenBytes,
    flushesPerWrite: flushesPerWrite(result, scrapes, scrapesAfter),
    stages: stageBudgets(scrapes, scrapesAfter),
  };
}

/** Flushes of all bricks per write. Null if the job has no writes or the target no metrics. */
function flushesPerWrite(
  { writeCount }: JobResult,
  before: readonly Samples[],
  after: readonly Samples[],
): number | null {
  if (writeCount === 0 || after.length === 0) return null;
  const flushes = (scrapes: readonly Samples[]) =>
    scrapes.reduce((sum, samples) => sum + samples.sum("endisk_flushes_total"), 0);
  return (flushes(after) - flushes(before)) / writeCount;
}
