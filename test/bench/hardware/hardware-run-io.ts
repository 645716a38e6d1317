import { setTimeout as sleep } from "node:timers/promises";
import { GiB, MiB } from "../../../brick/sizes.ts";
import { runFio } from "../jobs/fio.ts";
import { fillJob, type Job } from "../jobs/jobs.ts";
import { cpuSeconds } from "../jobs/process-cost.ts";
import type { JobResult } from "../results/measured.ts";
import {
  type Hardware,
  hardwareText,
  linkBytesPerSecond,
  physicalLimit,
  readShareOf,
} from "./hardware.ts";
import { type Figures, type HardwareRow, nearCeph } from "./hardware-table.ts";
import { type Counts, ModelledMachines } from "./machines-io.ts";
import {
  bulkJob,
  defaultSeconds,
  guestJob,
  loneWriteJob,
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
/** The bulk writer begins this long before its neighbour is measured, and ends as much later. */
const bulkLeadSeconds = 4;
const rebuildStartSecondsMax = 120;
/** BlueStore needs several GiB for itself, and ext4 a share. */
const diskBytesFor = (capacityBytes: number) => 1.25 * capacityBytes + 2 * GiB;

export interface HardwareRun {
  readonly scenario: ScenarioName;
  /** The same machines with different kinds of flash. They share the prepared volumes. */
  readonly hardwares: readonly Hardware[];
  readonly usedBricks: UsedBricks;
  readonly deviceClass: string | null;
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

/** A system whose volumes are prepared. */
interface Bench {
  readonly run: HardwareRun;
  readonly machines: ModelledMachines;
  readonly system: System;
  runJob(clients: readonly Client[], job: Job, seconds: number): Promise<JobResult[]>;
  record(hardware: Hardware, job: Job, row: Figures & { seconds: number; target?: string }): void;
}

export async function runOnHardware(run: HardwareRun): Promise<void> {
  const scenario = scenarios[run.scenario];
  const first = run.hardwares[0]!;
  const sizes = sizesOf(scenario, first, run.usedBricks);
  const { deviceClass } = run;
  const plan = {
    hardware: first,
    clients: scenario.clients(first.machines),
    deviceClass,
    ...sizes,
  };
  const runJob = (clients: readonly Client[], job: Job, seconds = 0) => {
    const common = { fio: run.fio, job, spanBytes: sizes.volumeBytes, seconds };
    return Promise.all(clients.map((client) => runFio({ ...common, ...client })));
  };
  const name = scenarioText(run.scenario, run.usedBricks);
  const record: Bench["record"] = (hardware, job, row) => {
    const where = { hardware: hardwareText(hardware), scenario: name, job: job.name };
    const clients = run.scenario === "neighbour" ? [1] : plan.clients;
    run.record({ ...where, ...run.names, limit: physicalLimit(hardware, job, clients), ...row });
  };
  const begunMs = performance.now();
  await ModelledMachines.with(first, diskBytesFor(sizes.capacityBytes), async (machines) => {
    const system = await (run.program === null
      ? startCeph(machines, plan)
      : startEnd(machines, plan, run.program));
    await runJob(system.clients, { ...fillJob, isUnique: true });
    await system.adapt?.();
    if (scenario.isUsed) await runJob(system.clients, overwriteJob);
    const hasReads = run.jobs.some((job) => readShareOf(job) > 0) && !(run.scenario in ownJobs);
    const near = hasReads ? await system.nearClients?.() : undefined;
    await machines.settle();
    const tookSeconds = Math.round((performance.now() - begunMs) / 1000);
    run.say(`${name}: ${run.names.target}: prepared in ${tookSeconds} s`);
    const bench = { run, machines, system, runJob, record };
    await (ownJobs[run.scenario]?.(bench) ?? measureJobs(bench, near));
  });
}

/** These scenarios ignore --jobs. */
const ownJobs: Partial<Record<ScenarioName, (bench: Bench) => Promise<void>>> = {
  rebuild: measureRebuild,
  neighbour: measureNeighbour,
};

async function measureJobs(bench: Bench, near: readonly Client[] | undefined): Promise<void> {
  const { run, machines, system, runJob } = bench;
  for (const job of run.jobs) {
    const seconds = run.seconds ?? defaultSeconds(scenarios[run.scenario], job);
    const ways = new Map([[run.names.target, system.clients]]);
    if (near !== undefined && readShareOf(job) > 0) ways.set(nearCeph, near);
    for (const hardware of run.hardwares.slice(
      0,
      run.firstOnly.includes(job.name) ? 1 : undefined,
    )) {
      machines.slowDown(hardware);
      await runJob(system.clients, job, Math.ceil(warmUpShare * seconds));
      const turns = Array.from({ length: run.repeats }, () => [...ways]).flat();
      for (const [target, clients] of turns) {
        const figures = await measure(bench, hardware, job, () => runJob(clients, job, seconds));
        bench.record(hardware, job, { ...figures, seconds, target });
      }
    }
  }
}

async function measureRebuild(bench: Bench): Promise<void> {
  const { run, machines, system, runJob } = bench;
  const [hardware] = run.hardwares as [Hardware];
  const job = guestJob(hardware);
  const seconds = run.seconds ?? defaultSeconds(scenarios.rebuild, job);
  // The slowed clock would make the failover take minutes.
  await system.killLastMachine();
  await runJob(system.clients, job, 2);
  machines.slowDown(hardware);
  await system.giveUpKilledMachine();
  for (let waited = 0; (await system.rebuiltBytes()) === 0; waited += 1) {
    if (waited === rebuildStartSecondsMax) throw new Error("the rebuild has not begun");
    await sleep(1000);
  }
  await runJob(system.clients, job, Math.ceil(warmUpShare * seconds));
  const progress = async () => ({ bytes: await system.rebuiltBytes(), atMs: performance.now() });
  const before = await progress();
  const figures = await measure(bench, hardware, job, () => runJob(system.clients, job, seconds));
  const after = await progress();
  const bytesPerSecond = (1000 * (after.bytes - before.bytes)) / (after.atMs - before.atMs);
  const rebuildShare = (bytesPerSecond * hardware.slowdown) / linkBytesPerSecond(hardware);
  const keptShare = figures.rate / hardware.slowdown / sum(job.ratesMax);
  bench.record(hardware, job, { ...figures, seconds, rebuildShare, keptShare });
}

async function measureNeighbour(bench: Bench): Promise<void> {
  const { run, machines, system, runJob } = bench;
  const [writer, neighbour] = system.clients as [Client, Client];
  const seconds = run.seconds ?? 20;
  for (const hardware of run.hardwares) {
    machines.slowDown(hardware);
    for (let repeat = 0; repeat < run.repeats; repeat += 1) {
      const failoversBefore = await system.failovers();
      const [bulk, small] = await Promise.all([
        measure(bench, hardware, bulkJob, () =>
          runJob([writer], bulkJob, seconds + 2 * bulkLeadSeconds),
        ),
        runJob([neighbour], { ...loneWriteJob, rampSeconds: bulkLeadSeconds }, seconds),
      ]);
      const both = { ...bulk, seconds, failovers: (await system.failovers()) - failoversBefore };
      bench.record(hardware, loneWriteJob, { ...both, ...speedOf(small, hardware) });
      bench.record(hardware, bulkJob, both);
    }
  }
}

async function measure(
  { run, machines, system }: Bench,
  hardware: Hardware,
  job: Job,
  work: () => Promise<JobResult[]>,
): Promise<Figures> {
  const isBulk = job.blockBytes >= MiB && readShareOf(job) === 0;
  const scrape = async () => (isBulk || run.metrics ? system.metrics() : new Map<string, number>());
  const metricsBefore = await scrape();
  const cpuBefore = cpuSeconds(system.pids);
  const before = machines.counts();
  const results = await work();
  const after = machines.counts();
  const cpuUs = 1e6 * (cpuSeconds(system.pids) - cpuBefore);
  const metrics = await scrape();
  const growthOf = (name: string) => metrics.get(name)! - (metricsBefore.get(name) ?? 0);
  for (const name of metrics.keys()) {
    const growth = Number(growthOf(name).toPrecision(6));
    if (growth !== 0 && run.metrics?.test(name)) run.say(`  ${name} grew by ${growth}`);
  }
  const grown = (of: (counts: Counts) => number[]) =>
    of(after).map((count, at) => count - of(before)[at]!);
  const onDisks = (name: keyof Counts["disks"][number]) =>
    grown(({ disks }) => disks.map((disk) => disk[name]));
  const commandCount = sum(results.map((result) => result.commandCount));
  const jobUs = (1e6 * commandCount) / sum(results.map((result) => result.iops));
  const linkBytes = grown((counts) => [...counts.sentBytes, ...counts.receivedBytes]);
  const { slowdown, linkMbit } = hardware;
  const growthOfAll = (metric: string) =>
    sum([...metrics.keys()].filter((name) => name.startsWith(metric)).map(growthOf));
  const copies = growthOfAll("endisk_chunk_written_bytes") / growthOfAll("endisk_written_bytes");
  return {
    ...speedOf(results, hardware),
    wireBytes: sum(grown((counts) => counts.sentBytes)) / commandCount,
    writtenBytes: sum(onDisks("writtenBytes")) / commandCount,
    readBytes: sum(onDisks("readBytes")) / commandCount,
    flushes: sum(onDisks("flushes")) / commandCount,
    cpuUs: cpuUs / commandCount,
    linkBusy: (8 * Math.max(...linkBytes) * slowdown) / linkMbit / jobUs,
    diskBusy: Math.max(...onDisks("busyUs")) / jobUs,
    cpuBusy: 1 - (after.idleMs - before.idleMs) / (after.atMs - before.atMs),
    ...(hardware.disk.includes("hdd") && { seeks: sum(onDisks("seeks")) / commandCount }),
    ...(isBulk && metrics.size > 0 && { extraCopies: copies / hardware.copies - 1 }),
  };
}

function speedOf(results: readonly JobResult[], { slowdown }: Hardware) {
  return {
    rate: sum(results.map((result) => result.iops)) * slowdown,
    p99Ms: Math.max(...results.map((result) => result.p99Us)) / 1000 / slowdown,
  };
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
