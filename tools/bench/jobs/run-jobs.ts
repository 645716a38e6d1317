import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { cpus, tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { table } from "../../endisk/command-line/table.ts";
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
  const cluster = new RealCluster(clusterOptions(plan));
  const peers: Peer[] = [];
  const stop = async () => {
    killTools();
    await Promise.all(peers.map((peer) => peer.stop()));
    await cluster.dispose();
    rmSync(folder, { recursive: true, force: true });
  };
  // The targets are separate processes, so a signal to the bench must stop them too.
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.once(signal, () => void stop().finally(() => process.exit(1)));
  }
  try {
    await cluster.start();
    const { bricks, volumes, capacityBytes } = plan;
    if (plan.set === "steady") {
      const copies = copiesOf(bricks);
      const fullShare = (volumes * plan.spanBytes * copies) / (bricks * capacityBytes);
      await runSteady({ ...plan, fio, copies, fullShare }, clusterTarget(cluster, plan), say);
      return null;
    }
    const peerPlan = {
      volumes,
      volumeBytes: Math.max(...plan.jobs.map((job) => job.spanBytes ?? plan.spanBytes)),
      sessionUrls: (urlOf: (volume: number) => string) => sessionUrls(plan, urlOf),
    };
    if (plan.tgt) peers.push(await startTgtd({ ...peerPlan, folder: join(folder, "tgtd") }));
    if (plan.ceph) {
      say("starting Ceph");
      const size = { bricks, copies: copiesOf(bricks), capacityBytes };
      peers.push(await startCeph({ ...peerPlan, ...size, folder: join(folder, "ceph") }));
    }
    const targets = [clusterTarget(cluster, plan), ...peers];
    return report(plan, mediansOf(await measureAll(plan, fio, targets, folder, say)), say);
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

async function measureAll(
  plan: JobsPlan,
  fio: string,
  targets: readonly Target[],
  folder: string,
  say: Say,
): Promise<Measured[]> {
  const { spanBytes, seconds, warmUpSeconds, jobs } = plan;
  const measured: Measured[] = [];
  // If a set has just one preparing job, that job is a plain fill, which only round 1 needs.
  const preparesEachRound = jobs.filter(({ prepares }) => prepares !== undefined).length > 1;
  for (let round = 1; round <= plan.rounds; round += 1) {
    for (const job of jobs) {
      const prepares = job.prepares !== undefined;
      if (prepares && round > 1 && !preparesEachRound) continue;
      for (const target of targets) {
        say(`round ${round}: ${job.name}, depth ${job.depth}: ${target.name}`);
        if (!prepares) await waitForQuietDisk();
        const result = await runJob({ fio, spanBytes, seconds, warmUpSeconds }, target, job);
        if (result !== null) measured.push(result);
      }
      if (job.rawDisk === true) measured.push(await measureRawDisk(folder, job, seconds));
    }
  }
  return measured;
}

const legend = `
us/cmd   CPU time of all bricks, or of all daemons of another target, for each command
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
