import { GiB } from "../../../brick/sizes.ts";
import { runFio } from "../jobs/fio.ts";
import { fillJob, type Job } from "../jobs/jobs.ts";
import { cpuSeconds } from "../jobs/process-cost.ts";
import type { JobResult } from "../results/measured.ts";
import { type Hardware, hardwareText, physicalLimit, readShareOf } from "./hardware.ts";
import { type Figures, type HardwareRow, nearCeph } from "./hardware-table.ts";
import { type Counts, ModelledMachines } from "./machines-io.ts";
import {
  defaultSeconds,
  overwriteJob,
  type ScenarioName,
  scenarios,
  scenarioText,
  sizesOf,
  type UsedBricks,
} from "./scenarios.ts";
import { type Client, type System, startCeph, startEnd } from "./systems-io.ts";

/** Prepares one system's volumes at the processor's speed, then slows it down and measures it. */

/** A job first runs unmeasured, for this share of its time. */
const warmUpShare = 1 / 4;
/** BlueStore needs several GiB for itself, and ext4 a share. */
const diskBytesFor = (capacityBytes: number) => 1.25 * capacityBytes + 2 * GiB;

export interface HardwareRun {
  readonly scenario: ScenarioName;
  /** The same machines with different kinds of flash. They share the prepared volumes. */
  readonly hardwares: readonly Hardware[];
  readonly usedBricks: UsedBricks;
  readonly jobs: readonly Job[];
  /** The names of the jobs that run only on the first of `hardwares`. */
  readonly firstOnly: readonly string[];
  readonly seconds: number | null;
  readonly repeats: number;
  /** The `endisk` of a checkout, or null for Ceph. */
  readonly program: string | null;
  readonly names: Pick<HardwareRow, "target" | "round" | "against">;
  readonly fio: string;
  /** END's metrics whose growth in each job is printed. */
  readonly metrics: RegExp | null;
  say(line: string): void;
  record(row: HardwareRow): void;
}

export async function runOnHardware(run: HardwareRun): Promise<void> {
  const scenario = scenarios[run.scenario];
  const first = run.hardwares[0]!;
  const sizes = sizesOf(scenario, first, run.usedBricks);
  const plan = { hardware: first, clients: scenario.clients(first.machines), ...sizes };
  const runJob = (clients: readonly Client[], job: Job, seconds = 0) => {
    const common = { fio: run.fio, job, spanBytes: sizes.volumeBytes, seconds };
    return Promise.all(clients.map((client) => runFio({ ...common, ...client })));
  };
  const name = scenarioText(run.scenario, run.usedBricks);
  const begunMs = performance.now();
  await ModelledMachines.with(first, diskBytesFor(sizes.capacityBytes), async (machines) => {
    const system = await (run.program === null
      ? startCeph(machines, plan)
      : startEnd(machines, plan, run.program));
    await runJob(system.clients, { ...fillJob, isUnique: true });
    await system.adapt?.();
    if (scenario.isUsed) await runJob(system.clients, overwriteJob);
    const near = await system.nearClients?.();
    await machines.settle();
    const tookSeconds = Math.round((performance.now() - begunMs) / 1000);
    run.say(`${name}: ${run.names.target}: prepared in ${tookSeconds} s`);
    for (const job of run.jobs) {
      const seconds = run.seconds ?? defaultSeconds(scenario, job);
      const ways = new Map([[run.names.target, system.clients]]);
      if (near !== undefined && readShareOf(job) > 0) ways.set(nearCeph, near);
      for (const hardware of run.firstOnly.includes(job.name) ? [first] : run.hardwares) {
        machines.slowDown(hardware);
        await runJob(system.clients, job, Math.ceil(warmUpShare * seconds));
        const turns = Array.from({ length: run.repeats }, () => [...ways]).flat();
        for (const [target, clients] of turns) {
          const work = () => runJob(clients, job, seconds);
          const figures = await measure({ run, hardware, machines, system }, work);
          const limit = physicalLimit(hardware, job, plan.clients);
          const where = { hardware: hardwareText(hardware), scenario: name, job: job.name };
          run.record({ ...where, ...run.names, target, seconds, limit, ...figures });
        }
      }
    }
  });
}

interface MeasureDeps {
  readonly run: HardwareRun;
  readonly hardware: Hardware;
  readonly machines: ModelledMachines;
  readonly system: System;
}

async function measure(
  { run, hardware, machines, system }: MeasureDeps,
  work: () => Promise<JobResult[]>,
): Promise<Figures> {
  const scrape = async () => (run.metrics === null ? [] : await system.scrape());
  const metricsBefore = totalsOf(await scrape());
  const cpuBefore = cpuSeconds(system.pids);
  const before = machines.counts();
  const results = await work();
  const after = machines.counts();
  const cpuUs = 1e6 * (cpuSeconds(system.pids) - cpuBefore);
  for (const [name, value] of totalsOf(await scrape())) {
    const growth = Number((value - (metricsBefore.get(name) ?? 0)).toPrecision(6));
    if (growth !== 0 && run.metrics!.test(name)) run.say(`  ${name} grew by ${growth}`);
  }
  const grown = (of: (counts: Counts) => number[]) =>
    of(after).map((count, at) => count - of(before)[at]!);
  const onDisks = (name: keyof Counts["disks"][number]) =>
    grown(({ disks }) => disks.map((disk) => disk[name]));
  const commandCount = sum(results.map((result) => result.commandCount));
  const iops = sum(results.map((result) => result.iops));
  const jobUs = (1e6 * commandCount) / iops;
  const linkBytes = grown((counts) => [...counts.sentBytes, ...counts.receivedBytes]);
  const { slowdown, linkMbit } = hardware;
  return {
    rate: iops * slowdown,
    p99Ms: Math.max(...results.map((result) => result.p99Us)) / 1000 / slowdown,
    wireBytes: sum(grown((counts) => counts.sentBytes)) / commandCount,
    writtenBytes: sum(onDisks("writtenBytes")) / commandCount,
    readBytes: sum(onDisks("readBytes")) / commandCount,
    flushes: sum(onDisks("flushes")) / commandCount,
    cpuUs: cpuUs / commandCount,
    linkBusy: (8 * Math.max(...linkBytes) * slowdown) / linkMbit / jobUs,
    diskBusy: Math.max(...onDisks("busyUs")) / jobUs,
    cpuBusy: 1 - (after.idleMs - before.idleMs) / (after.atMs - before.atMs),
  };
}

/** Each series of the bricks' metrics, summed over the bricks. */
function totalsOf(scrapes: readonly string[]): Map<string, number> {
  const totals = new Map<string, number>();
  for (const [, name, value] of scrapes.join("\n").matchAll(/^(endisk_.*) (\S+)$/gm)) {
    totals.set(name!, (totals.get(name!) ?? 0) + Number(value));
  }
  return totals;
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
