import { cpus } from "node:os";
import { join } from "node:path";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import type { RealClusterOptions } from "../../harness/real-cluster-io.ts";
import { measureWriteFloor } from "../floor/write-floor.ts";
import {
  type BenchResult,
  type Measured,
  mediansOf,
  resultHeads,
  resultRows,
} from "../results/measured.ts";
import { stageHeads, stageRows } from "../results/stages.ts";
import { memoryText, ratioTable } from "../results/summary.ts";
import { type ClusterPlan, sessionUrls } from "../targets/cluster-target.ts";
import { startCeph, startTgtd } from "../targets/peers.ts";
import { RunningTarget } from "../targets/running-target-io.ts";
import type { Target } from "../targets/target.ts";
import { buildFio } from "./fio.ts";
import type { Job } from "./jobs.ts";
import { runJob } from "./measure.ts";
import { pairHeads, pairRows } from "./paired-run.ts";
import { runPaired } from "./paired-run-io.ts";
import { waitForQuietDisk } from "./quiet-disk-io.ts";
import { measureRawDisk } from "./raw-disk-io.ts";

export interface JobsPlan extends ClusterPlan {
  jobs: readonly Job[];
  /** The jobs that also run with encrypted volumes and encrypted traffic between bricks. */
  encryptedJobs: readonly Job[];
  seconds: number;
  warmUpSeconds: number;
  rounds: number;
  spanBytes: number;
  capacityBytes: number;
  tgt: boolean;
  ceph: boolean;
  /** The `endisk` of another build, to run at the same time as this one. */
  against: string | null;
  /** The `endisk` of another build, to run in turn with the other targets. */
  beside: string | null;
  stages: boolean;
  /** Results of an earlier run, to compare this one with. */
  before: Measured[] | null;
}

type Say = (line: string) => void;

/** One target's part of a round. */
interface Turn {
  readonly jobs: readonly Job[];
  start(): Promise<Target>;
}

/**
 * Runs the same jobs on END, tgtd and Ceph in turn, and shows the results. END and Ceph make two
 * durable copies before they answer; tgtd answers from the page cache. Returns null after a
 * comparison of two builds, which prints a table of its own.
 */
export async function runJobs(plan: JobsPlan, say: Say): Promise<BenchResult | null> {
  const fio = await buildFio(say);
  if (plan.against !== null) {
    const pairs = await runPaired({ ...plan, fio, plan, say }, plan.against);
    say(`\n${table(pairHeads, pairRows(pairs))}`);
    return null;
  }
  const targets = new RunningTarget();
  const turns = turnsOf(plan, targets);
  try {
    const measured: Measured[] = [];
    for (let round = 1; round <= plan.rounds; round += 1) {
      const sayInRound = (line: string) => say(`round ${round}: ${line}`);
      // The order alternates, so that no target always has the rested machine.
      for (const turn of round % 2 === 1 ? turns : turns.toReversed()) {
        measured.push(...(await measureTurn(plan, fio, turn, sayInRound)));
      }
      await targets.stop();
      measured.push(...(await measureBaselines(plan, targets.folder)));
    }
    const byJob = Map.groupBy(mediansOf(measured), ({ job, depth }) => `${job}/${depth}`);
    return report(plan, [...byJob.values()].flat(), say);
  } finally {
    await targets.close();
  }
}

/** The copies that END and Ceph keep. */
export function copiesOf(bricks: number): number {
  return Math.min(2, bricks);
}

function turnsOf(plan: JobsPlan, targets: RunningTarget): Turn[] {
  const { bricks, volumes, capacityBytes, memory, jobs, encryptedJobs, beside } = plan;
  const peerPlan = {
    ...{ bricks, volumes, capacityBytes, memory },
    copies: copiesOf(bricks),
    volumeBytes: Math.max(...jobs.map((job) => job.spanBytes ?? plan.spanBytes)),
    sessionUrls: (urlOf: (volume: number) => string) => sessionUrls(plan, urlOf),
  };
  const peer = (start: typeof startCeph) => () =>
    targets.startPeer((folder) => start({ ...peerPlan, folder }));
  const variant = (name: string, changed: RealClusterOptions) => async () => {
    const profile = plan.profile && join(plan.profile, name);
    return { ...(await targets.startEnd({ ...plan, profile }, changed)), name };
  };
  const turns: Turn[] = [{ jobs, start: () => targets.startEnd(plan) }];
  if (encryptedJobs.length > 0) {
    const start = variant("encrypted", { upArgs: ["--encrypt"], peerEncryption: "on" });
    turns.push({ jobs: encryptedJobs, start });
  }
  if (beside !== null) turns.push({ jobs, start: variant("other", { program: beside }) });
  if (plan.tgt) turns.push({ jobs, start: peer(startTgtd) });
  if (plan.ceph) turns.push({ jobs, start: peer(startCeph) });
  return turns;
}

async function measureTurn(plan: JobsPlan, fio: string, { jobs, start }: Turn, say: Say) {
  const target = await start();
  const measured: Measured[] = [];
  let mayHaveDelayedWrites = true;
  for (const job of jobs) {
    say(`${target.name}: ${job.name}, depth ${job.depth}`);
    if (mayHaveDelayedWrites) await waitForQuietDisk();
    const result = await runJob({ ...plan, fio }, target, job);
    if (result !== null) measured.push(result);
    mayHaveDelayedWrites = job.pattern !== "read" && job.pattern !== "randread";
  }
  return measured;
}

async function measureBaselines({ jobs, bricks, seconds }: JobsPlan, folder: string) {
  const measured: Measured[] = [];
  for (const job of jobs) {
    if (job.rawDisk === true) measured.push(await measureRawDisk(folder, job, seconds));
    if (job.hasFloor === true) {
      await waitForQuietDisk();
      measured.push(await measureWriteFloor(folder, job, { copies: copiesOf(bricks), seconds }));
    }
  }
  return measured;
}

const legend = `
us/cmd   CPU time of all bricks, or of all daemons of another target, for each command;
         the client is not counted, although librbd does part of Ceph's work
gateway  the part of that time on the gateway's main thread, which limits one volume
MiB      memory of all bricks or daemons, with Ceph's monitor and manager
disk     bytes written to the machine's disks for each byte that the client wrote
flush    flushes of all bricks for each write
A/B      A's commands a second divided by B's, or with "CPU" their us/cmd
The target "disk" is the same blocks written to a file with O_DSYNC, once.
"floor" is a bare Node.js process for each copy, which only receives, hashes and writes durably.
"encrypted" is END with encrypted volumes and traffic, and "other" is the checkout of --beside.`;

export function machineText(): string {
  return `${cpus().length} x ${cpus()[0]?.model ?? "CPU"}`;
}

/** The figures of each job and target, and then the ratios between targets. */
export function resultTables(measured: Measured[], before: Measured[] | null): string {
  const figures = table(resultHeads, resultRows(measured, before));
  const { heads, rows } = ratioTable(measured);
  return rows.length === 0 ? figures : `${figures}\n\n${table(heads, rows)}`;
}

function report(plan: JobsPlan, measured: Measured[], say: Say): BenchResult {
  const { bricks, sessions, volumes, memory, rounds, spanBytes, seconds, warmUpSeconds } = plan;
  const machine = machineText();
  say(`\n${resultTables(measured, plan.before)}\n`);
  say(`${machine}; ${bricks} bricks, ${copiesOf(bricks)} copies, ${sessions} sessions`);
  say(`${volumes} volumes, of which the jobs use ${sizeText(spanBytes)} each`);
  say(`${seconds} s a job after ${warmUpSeconds} s of warm-up, median of ${rounds}`);
  for (const { name, warmUpPasses } of plan.jobs) {
    if (warmUpPasses === undefined) continue;
    say(`"${name}" follows the fill and ${sizeText(warmUpPasses * spanBytes)} of warm-up`);
  }
  say(`memory budget of each brick and OSD: ${memory === null ? "the default" : sizeText(memory)}`);
  say(`most memory after a job: ${memoryText(measured)}`);
  say(legend);
  if (plan.stages) {
    say(`\n${table(stageHeads, stageRows(measured))}\n`);
    say("The steps are those of all bricks together; docs/guides/monitoring.md explains them.");
  }
  const counts = { bricks, sessions, volumes, memory, seconds, warmUpSeconds, rounds };
  return { machine, ...counts, measured };
}
