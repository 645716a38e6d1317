import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { cpus, tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { RealCluster } from "../../harness/real-cluster-io.ts";
import { killTools, runTool } from "../../harness/run-tool-io.ts";
import {
  type BenchResult,
  type Measured,
  mediansOf,
  resultHeads,
  resultRows,
} from "../results/measured.ts";
import { stageHeads, stageRows } from "../results/stages.ts";
import {
  type ClusterPlan,
  clusterOptions,
  clusterTarget,
  sessionUrls,
} from "../targets/cluster-target.ts";
import { type Peer, startCeph, startTgtd } from "../targets/peers.ts";
import type { Target } from "../targets/target.ts";
import type { Job, JobSet } from "./jobs.ts";
import { runJob } from "./measure.ts";
import { pairHeads, pairRows } from "./paired-run.ts";
import { runPaired } from "./paired-run-io.ts";
import { waitForQuietDisk } from "./quiet-disk-io.ts";
import { measureRawDisk } from "./raw-disk-io.ts";
import { runSteady } from "./steady.ts";

const fioFolder = fileURLToPath(new URL("../../../.cache/fio", import.meta.url));
const buildScript = fileURLToPath(new URL("build-fio.sh", import.meta.url));

export interface JobsPlan extends ClusterPlan {
  set: JobSet;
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
 * comparison of two builds, and after the set `steady`, which print tables of their own.
 */
export async function runJobs(plan: JobsPlan, say: Say): Promise<BenchResult | null> {
  const fio = await buildFio(say);
  if (plan.against !== null) {
    const pairs = await runPaired({ ...plan, fio, plan, say }, plan.against);
    say(`\n${table(pairHeads, pairRows(pairs))}`);
    return null;
  }
  const folder = mkdtempSync(join(tmpdir(), "endisk-bench-"));
  let running: Pick<Peer, "stop"> | null = null;
  const stop = async () => {
    killTools();
    await running?.stop();
    rmSync(folder, { recursive: true, force: true });
  };
  // The targets are separate processes, so a signal to the bench must stop them too.
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.once(signal, () => void stop().finally(() => process.exit(1)));
  }
  const startEnd = async (): Promise<Peer> => {
    const cluster = new RealCluster(clusterOptions(plan));
    running = { stop: () => cluster.dispose() };
    await cluster.start();
    return { ...clusterTarget(cluster, plan), ...running };
  };
  const { bricks, volumes, capacityBytes } = plan;
  const copies = copiesOf(bricks);
  const peerPlan = {
    ...{ bricks, volumes, copies, capacityBytes },
    folder: join(folder, "peer"),
    volumeBytes: Math.max(...plan.jobs.map((job) => job.spanBytes ?? plan.spanBytes)),
    sessionUrls: (urlOf: (volume: number) => string) => sessionUrls(plan, urlOf),
  };
  const peers = [...(plan.tgt ? [startTgtd] : []), ...(plan.ceph ? [startCeph] : [])];
  const starts = [startEnd, ...peers.map((start) => () => start(peerPlan))];
  try {
    if (plan.set === "steady") {
      const fullShare = (volumes * plan.spanBytes * copies) / (bricks * capacityBytes);
      await runSteady({ ...plan, fio, copies, fullShare }, await startEnd(), say);
      return null;
    }
    const measured: Measured[] = [];
    for (let round = 1; round <= plan.rounds; round += 1) {
      // Each target runs alone, or the background work of one would slow the next one down.
      for (const start of starts) {
        const target = await start();
        running = target;
        measured.push(
          ...(await measureAll(plan, fio, target, (line) => say(`round ${round}: ${line}`))),
        );
        await target.stop();
        running = null;
        rmSync(peerPlan.folder, { recursive: true, force: true });
      }
      for (const job of plan.jobs.filter(({ rawDisk }) => rawDisk === true)) {
        measured.push(await measureRawDisk(folder, job, plan.seconds));
      }
    }
    const byJob = Map.groupBy(mediansOf(measured), ({ job, depth }) => `${job}/${depth}`);
    return report(plan, [...byJob.values()].flat(), say);
  } finally {
    await stop();
  }
}

async function buildFio(say: Say): Promise<string> {
  const fio = join(fioFolder, "fio");
  if (existsSync(fio)) return fio;
  say("building fio with the libiscsi engine");
  const { code, output } = await runTool("sh", [buildScript, fioFolder], { timeoutMs: 600_000 });
  if (code !== 0) throw new Error(`build-fio.sh: ${output}`);
  return fio;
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

function report(plan: JobsPlan, measured: Measured[], say: Say): BenchResult {
  const { bricks, sessions, volumes, memory, rounds, spanBytes, seconds, warmUpSeconds } = plan;
  const machine = `${cpus().length} x ${cpus()[0]?.model ?? "CPU"}`;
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
