import assert from "node:assert/strict";
import { raiseCause } from "../../../brick/upkeep/repair/raise-plan.ts";
import type { Job } from "../../../control/api/resources/cluster-resources.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { isReady } from "../testing/busy-host.ts";
import { statusAt } from "../testing/status.ts";

/** Checks that work ends. All times are simulated. */

const lookEveryMs = 2000;
const jobsMsMax = 180_000;
/** Work that follows each write can look finished for a moment, so one look proves nothing. */
const looksInARow = 3;
/** Longer than the interval of the run's journals and mirrors, and of urgent garbage collection. */
const idleMs = 20_000;
const untilIdleMsMax = 300_000;

/**
 * Waits until `/ready` passes and no job is left, several times in a row. Resyncs and coding follow
 * the hosts' writes, so they have to end, but may begin again.
 */
export async function untilJobsEnd(
  cluster: SimCluster,
  onJobs: (jobs: readonly Job[]) => Promise<void>,
) {
  const { world } = cluster;
  const endMs = world.clock.nowMs + jobsMsMax;
  let looks: string[][] = [];
  for (;;) {
    const ready = isReady(cluster);
    const { jobs, health } = await statusAt(cluster);
    const running = jobs.map(({ kind, volume, brick }) => `${kind} ${volume ?? brick}`);
    // A raise of redundancy may show as coding, but it does not begin again.
    looks = ready && raiseCause(cluster.state) === "" ? [running, ...looks] : [];
    const isOver = (job: string) =>
      /^(resync|code) /.test(job) && looks.some((look) => !look.includes(job));
    if (looks.length >= looksInARow && looks.slice(0, looksInARow).flat().every(isOver)) return;
    if (world.clock.nowMs >= endMs) {
      const problems = health.problems.map(({ code, subject }) => `${code} ${subject}`);
      assert.fail(`work does not end: ${JSON.stringify({ ready, jobs, problems })}`);
    }
    await onJobs(jobs);
    await cluster.run(lookEveryMs);
  }
}

/** Waits until the clusters, which share a clock, have changed and walked nothing for a while. */
export async function untilIdle(clusters: readonly SimCluster[]): Promise<void> {
  const { world } = clusters[0]!;
  const endMs = world.clock.nowMs + untilIdleMsMax;
  let [before, sinceMs] = ["", world.clock.nowMs];
  for (; world.clock.nowMs < sinceMs + idleMs; await world.runFor(lookEveryMs)) {
    const work = JSON.stringify(clusters.map(workOf));
    if (work === before) continue;
    assert.ok(world.clock.nowMs < endMs, `not idle without hosts: ${before}, then ${work}`);
    [before, sinceMs] = [work, world.clock.nowMs];
  }
}

function workOf(cluster: SimCluster) {
  return {
    stateVersion: cluster.state.version,
    flushes: cluster.sum(({ store }) => store.counters.flushes),
    walked: cluster.sum(({ walk }) => walk.recordCount),
  };
}
