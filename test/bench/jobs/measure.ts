import type { JobResult, Measured } from "../results/measured.ts";
import { stageBudgets } from "../results/stages.ts";
import type { Samples } from "../targets/prometheus.ts";
import type { Target } from "../targets/target.ts";
import { runFio } from "./fio.ts";
import type { Job } from "./jobs.ts";
import { cpuSeconds, diskBytes, mainThreadSeconds, memoryBytes } from "./process-cost.ts";

export interface JobOptions {
  readonly fio: string;
  readonly spanBytes: number;
  readonly seconds: number;
  /** The job runs this long before it is measured, to fill caches and compile code. */
  readonly warmUpSeconds: number;
}

/**
 * Runs the job and measures the target's CPU, memory, disk writes, flushes and stage latencies.
 * Returns null for a job that only fills the volume, and is not timed.
 */
export async function runJob(
  { fio, spanBytes, seconds, warmUpSeconds }: JobOptions,
  subject: Target,
  job: Job,
): Promise<Measured | null> {
  const { urls, cephConfiguration } = subject;
  const run = { fio, urls, cephConfiguration, job, spanBytes, seconds };
  if (job.warmUpPasses !== undefined) {
    await runFio({ ...run, job: { ...job, prepares: job.warmUpPasses }, warmsUp: true });
  } else if (job.prepares === undefined) {
    await runFio({ ...run, seconds: warmUpSeconds, warmsUp: true });
  } else if (job.isTimed !== true) {
    await runFio(run);
    return null;
  }
  const pids = subject.pids();
  const gateways = subject.gatewayPids?.() ?? [];
  const scrapes = await subject.scrape();
  const before = { cpu: cpuSeconds(pids), gateway: mainThreadSeconds(gateways), disk: diskBytes() };
  const result = await runFio(run);
  const spent = cpuSeconds(pids) - before.cpu;
  const gatewaySpent = mainThreadSeconds(gateways) - before.gateway;
  const written = diskBytes() - before.disk;
  const scrapesAfter = await subject.scrape();
  const { writtenBytes, writeCount, commandCount, maxUs, ...figures } = result;
  const usPerCommand = (spentSeconds: number) => (spentSeconds * 1e6) / Math.max(1, commandCount);
  return {
    target: subject.name,
    job: job.name,
    depth: job.depth,
    ...figures,
    cpuUsPerCommand: usPerCommand(spent),
    gatewayUsPerCommand: gateways.length === 0 ? null : usPerCommand(gatewaySpent),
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
