import { cpus } from "node:os";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import {
  type BenchResult,
  type Measured,
  mediansOf,
  resultHeads,
  resultRows,
} from "../results/measured.ts";
import { stageHeads, stageRows } from "../results/stages.ts";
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
  seconds: number;
  warmUpSeconds: number;
  rounds: number;
  spanBytes: number;
  capacityBytes: number;
  tgt: boolean;
  ceph: boolean;
  /** The `endisk` of another build, to compare this one with. */
  against: string | null;
  stages: boolean;
  /** Results of an earlier run, to compare this one with. */
  before: Measured[] | null;
}

type Say = (line: string) => void;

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
  const { bricks, volumes, capacityBytes } = plan;
  const copies = copiesOf(bricks);
  const peerPlan = {
    ...{ bricks, volumes, copies, capacityBytes },
    memory: plan.memory,
    volumeBytes: Math.max(...plan.jobs.map((job) => job.spanBytes ?? plan.spanBytes)),
    sessionUrls: (urlOf: (volume: number) => string) => sessionUrls(plan, urlOf),
  };
  const peers = [...(plan.tgt ? [startTgtd] : []), ...(plan.ceph ? [startCeph] : [])];
  const starts = [
    () => targets.startEnd(plan),
    ...peers.map((start) => () => targets.startPeer((folder) => start({ ...peerPlan, folder }))),
  ];
  try {
    const measured: Measured[] = [];
    for (let round = 1; round <= plan.rounds; round += 1) {
      for (const start of starts) {
        const target = await start();
        measured.push(
          ...(await measureAll(plan, fio, target, (line) => say(`round ${round}: ${line}`))),
        );
      }
      await targets.stop();
      for (const job of plan.jobs.filter(({ rawDisk }) => rawDisk === true)) {
        measured.push(await measureRawDisk(targets.folder, job, plan.seconds));
      }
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

async function measureAll(plan: JobsPlan, fio: string, target: Target, say: Say) {
  const measured: Measured[] = [];
  for (const job of plan.jobs) {
    say(`${target.name}: ${job.name}, depth ${job.depth}`);
    await waitForQuietDisk();
    const result = await runJob({ ...plan, fio }, target, job);
    if (result !== null) measured.push(result);
  }
  return measured;
}

const legend = `
us/cmd   CPU time of all bricks, or of all daemons of another target, for each command;
         the client is not counted, although librbd does part of Ceph's work
MiB      their memory
disk     bytes written to the machine's disks for each byte that the client wrote
flush    flushes of all bricks for each write
The target "disk" is the same blocks written to a file with O_DSYNC, once.`;

export function machineText(): string {
  return `${cpus().length} x ${cpus()[0]?.model ?? "CPU"}`;
}

function report(plan: JobsPlan, measured: Measured[], say: Say): BenchResult {
  const { bricks, sessions, volumes, memory, rounds, spanBytes, seconds, warmUpSeconds } = plan;
  const machine = machineText();
  say(`\n${table(resultHeads, resultRows(measured, plan.before))}\n`);
  say(`${machine}; ${bricks} bricks, ${copiesOf(bricks)} copies, ${sessions} sessions`);
  say(`${volumes} volumes, of which the jobs use ${sizeText(spanBytes)} each`);
  say(`${seconds} s a job after ${warmUpSeconds} s of warm-up, median of ${rounds}`);
  say(legend);
  if (plan.stages) {
    say(`\n${table(stageHeads, stageRows(measured))}\n`);
    say("The steps are those of all bricks together; docs/guides/monitoring.md explains them.");
  }
  const counts = { bricks, sessions, volumes, memory, seconds, warmUpSeconds, rounds };
  return { machine, ...counts, measured };
}
