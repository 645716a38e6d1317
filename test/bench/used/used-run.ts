import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { GiB, grainBytes, MiB } from "../../../brick/sizes.ts";
import type { RealCluster } from "../../harness/real-cluster-io.ts";
import { runFio } from "../jobs/fio.ts";
import { fillJob, type Job, mix, wholeRead } from "../jobs/jobs.ts";
import {
  cpuSeconds,
  diskBytes,
  diskReads,
  loopbackBytes,
  memoryBytes,
} from "../jobs/process-cost.ts";
import { waitForQuietDisk } from "../jobs/quiet-disk-io.ts";
import { type ClusterPlan, sessionUrls, volumeNames } from "../targets/cluster-target.ts";
import { startCeph } from "../targets/peers.ts";
import { RunningTarget } from "../targets/running-target-io.ts";
import type { Target } from "../targets/target.ts";
import { caseText, type UsedCase, type UsedJob, type UsedResult } from "./used-table.ts";

/**
 * A new cluster is fast because it has no garbage and no scattered grains. This bench fills a
 * volume with unique data, overwrites it once at random, and measures it then. Any error aborts it.
 */

const bricks = 3;
const copies = 2;
const depth = 16;
/** Nearly empty bricks are this many times as large. */
const roomyFactor = 8;
const warmUpSeconds = 8;
/** A snapshot is taken whenever this share of the volume has been written. */
const snapshotShare = 0.05;
const snapshotsKept = 4;
const restartSeconds = 120;
const idleMsMax = 3_600_000;

export interface UsedPlan extends Pick<ClusterPlan, "volumes" | "memory" | "profile"> {
  readonly cases: readonly UsedCase[];
  readonly isEncrypted: boolean;
  readonly restarts: boolean;
  readonly idles: boolean;
  readonly capacityBytes: number;
  readonly seconds: number;
  readonly rounds: number;
  readonly ceph: boolean;
  /** The `endisk` of another build. */
  readonly against: string | null;
}

type Say = (line: string) => void;

export async function runUsedDisk(plan: UsedPlan, fio: string, say: Say): Promise<UsedResult[]> {
  const targets = new RunningTarget();
  const results: UsedResult[] = [];
  try {
    for (let round = 1; round <= plan.rounds; round += 1) {
      for (const usedCase of plan.cases) {
        const run = new CaseRun({ plan, usedCase, fio, targets }, (result) => {
          const { usedCase: name, target, job, iops } = result;
          say(`round ${round}: ${name}: ${target}: ${job}: ${Math.round(iops)} IOPS`);
          results.push(result);
        });
        await run.measureEnd("END", null);
        if (plan.against !== null) await run.measureEnd("other", plan.against);
        if (plan.ceph) await run.measureCeph();
      }
    }
    return results;
  } finally {
    await targets.close();
  }
}

interface CaseDeps {
  readonly plan: UsedPlan;
  readonly usedCase: UsedCase;
  readonly fio: string;
  readonly targets: RunningTarget;
}

class CaseRun {
  readonly #deps: CaseDeps;
  readonly #report: (result: UsedResult) => void;
  readonly #cluster: ClusterPlan;
  readonly #spanBytes: number;
  readonly #writes: Job;
  readonly #scan: Job = { ...wholeRead, depth, prepares: 1 };

  constructor(deps: CaseDeps, report: (result: UsedResult) => void) {
    const { volumes, memory, capacityBytes } = deps.plan;
    const { fullPercent, blockBytes, isSkewed, hasSnapshots } = deps.usedCase;
    this.#deps = deps;
    this.#report = report;
    const capacity = `${capacityBytes}B`;
    const rest = { peerEncryption: null, profile: null };
    this.#cluster = { bricks, volumes, sessions: volumes, capacity, memory, ...rest };
    const dataBytes = ((fullPercent / 100) * bricks * capacityBytes) / copies;
    const keptShare = hasSnapshots ? snapshotsKept * snapshotShare : 0;
    this.#spanBytes = Math.floor(dataBytes / (1 + keptShare) / volumes / MiB) * MiB;
    this.#writes = { name: "writes", pattern: "randwrite", blockBytes, depth, isSkewed };
  }

  async measureEnd(name: string, program: string | null): Promise<void> {
    const { plan } = this.#deps;
    const capacity = `${roomyFactor * plan.capacityBytes}B`;
    const roomy = await this.#startEnd(name, program, { capacity });
    await this.#fill(roomy);
    await this.#run(roomy, this.#writes, warmUpSeconds);
    await this.#measure(roomy, "writes, nearly empty", this.#writes);
    const profile = plan.profile && resolve(plan.profile);
    const target = await this.#startEnd(name, program, { profile });
    await this.#age(target);
    if (plan.restarts) {
      await target.cluster.stop();
      await target.cluster.start();
      await this.#measure(target, "writes after a restart", this.#writes, restartSeconds);
    }
    if (!plan.idles || program !== null) return;
    await waitForCompaction(target.cluster);
    await this.#run(target, this.#scan);
    await this.#measure(target, "scan after idle time", this.#scan);
  }

  async measureCeph(): Promise<void> {
    const { plan, targets } = this.#deps;
    const cephPlan = {
      ...this.#cluster,
      copies,
      // BlueStore needs several GiB for itself.
      capacityBytes: Math.max(8 * GiB, roomyFactor * plan.capacityBytes),
      volumeBytes: this.#spanBytes,
      sessionUrls: (urlOf: (volume: number) => string) => sessionUrls(this.#cluster, urlOf),
    };
    await this.#age(await targets.startPeer((folder) => startCeph({ ...cephPlan, folder })));
  }

  async #startEnd(name: string, program: string | null, changed: Partial<ClusterPlan>) {
    const { plan, targets } = this.#deps;
    // `endisk up` makes no encrypted volumes, and makes "disk0" unless it is told of another one.
    const options = {
      ...(program !== null && { program }),
      ...(plan.isEncrypted && { volumes: ["unused:1GiB"] }),
    };
    const target = await targets.startEnd({ ...this.#cluster, ...changed }, options);
    for (const volume of plan.isEncrypted ? volumeNames(plan) : []) {
      await target.cluster.endisk("volume", "create", volume, "--encrypt");
    }
    return { ...target, name };
  }

  async #fill(target: Target): Promise<void> {
    await this.#run(target, { ...fillJob, depth });
    await waitForQuietDisk();
  }

  /** Nothing rests between the writes and the scan, so that no target can tidy up unmeasured. */
  async #age(target: Target): Promise<void> {
    const { usedCase, plan } = this.#deps;
    await this.#fill(target);
    await this.#run(target, this.#scan);
    await this.#measure(target, "scan, new", this.#scan);
    const { iops } = await this.#run(target, this.#writes, 2);
    const writesPerSnapshot =
      (snapshotShare * this.#spanBytes * plan.volumes) / usedCase.blockBytes;
    const schedule = { everyMs: (1000 * writesPerSnapshot) / iops, isOn: usedCase.hasSnapshots };
    const write = async () => {
      const aging = await this.#measure(target, "overwrite", { ...this.#writes, prepares: 1 });
      schedule.everyMs = (1000 * writesPerSnapshot) / aging.iops;
      await this.#measure(target, "writes", this.#writes);
      schedule.isOn = false;
    };
    await Promise.all([write(), takeSnapshots(target, schedule)]);
    await this.#measure(target, "scan", this.#scan);
    await this.#measure(target, "mix", { ...mix, depth, isSkewed: usedCase.isSkewed });
  }

  #run({ urls, cephConfiguration }: Target, job: Job, seconds = this.#deps.plan.seconds) {
    const { fio, plan } = this.#deps;
    const shared = { ...job, depth: job.depth / plan.volumes, isUnique: true };
    const spanBytes = this.#spanBytes;
    return runFio({ fio, urls, cephConfiguration, job: shared, spanBytes, seconds });
  }

  async #measure(target: Target, name: UsedJob, job: Job, seconds?: number): Promise<UsedResult> {
    const pids = target.pids();
    const counters = () => [1e6 * cpuSeconds(pids), diskBytes(), loopbackBytes(), diskReads()];
    const before = counters();
    const { iops, p99Us, commandCount } = await this.#run(target, job, seconds);
    const costs = counters().map((count, at) => (count - before[at]!) / commandCount);
    const chunkCounts = (await target.scrape()).map((samples) => samples.sum("endisk_chunks"));
    const grainCount = (copies * this.#spanBytes * this.#deps.plan.volumes) / grainBytes;
    const chunksPerGrain = chunkCounts.reduce((sum, count) => sum + count / grainCount, 0) || null;
    const result = {
      ...{ usedCase: caseText(this.#deps.usedCase), target: target.name, job: name, iops, p99Us },
      ...{ cpuUs: costs[0]!, diskBytes: costs[1]!, networkBytes: costs[2]!, diskReads: costs[3]! },
      ...{ memoryBytes: memoryBytes(pids), chunksPerGrain },
    };
    this.#report(result);
    return result;
  }
}

async function takeSnapshots(target: Target, schedule: { everyMs: number; isOn: boolean }) {
  for (let number = 0; schedule.isOn; number += 1) {
    const dueMs = performance.now() + schedule.everyMs;
    await target.snapshots!.take(`aged-${number}`);
    if (number >= snapshotsKept) await target.snapshots!.remove(`aged-${number - snapshotsKept}`);
    while (schedule.isOn && performance.now() < dueMs) await sleep(50);
  }
}

async function waitForCompaction(cluster: RealCluster): Promise<void> {
  const numbers = Array.from({ length: bricks }, (_, at) => at + 1);
  const isPaid = async () => {
    await sleep(5000);
    return (await cluster.total("endisk_compaction_debt_bytes", numbers)) < MiB;
  };
  await cluster.waitFor("the end of compaction", isPaid, { limitMs: idleMsMax });
  await waitForQuietDisk();
}
