import { type ClusterState, keptVolumes } from "../../brick/cluster/cluster-state.ts";
import {
  type ProjectRecord,
  quotaOf,
  reachedPercent,
} from "../../brick/cluster/records/projects.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { Worker, Workers } from "../../brick/platform/workers.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { Control } from "../control.ts";
import { askAllStats, type BrickStats } from "./brick-stats.ts";

const measureEveryMs = 10_000;
const averageEveryMs = 3_600_000;
/** While a figure keeps changing, it is committed in steps of this share of the quota. */
const stepShare = 1 / 64;

interface ProjectMeterDeps {
  readonly platform: Platform;
  readonly workers: Workers;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly control: Control;
}

/** At the Raft leader, keeps the used space and the contribution of each project up to date. */
export class ProjectMeter {
  readonly #deps: ProjectMeterDeps;
  #last = new Map<string, number>();
  #averagedMs = Number.NEGATIVE_INFINITY;

  constructor(deps: ProjectMeterDeps) {
    this.#deps = deps;
    const step = (worker: Worker) => this.#measure(worker).then(() => measureEveryMs);
    deps.workers.add("project meter", step, measureEveryMs);
  }

  async #measure(worker: Worker): Promise<void> {
    const { platform, calls, self, control } = this.#deps;
    if (control.leader() !== self || Object.keys(control.state().projects).length === 0) return;
    const stats = await askAllStats(calls, () => control.state());
    if (worker.isStopped) return;
    const state = control.state();
    const measured = usedSpace(state, stats);
    const used = [...measured]
      .filter(([name, bytes]) => isWorthNoting(state.projects[name]!, bytes, this.#last.get(name)))
      .map(([name, usedBytes]) => ({ name, usedBytes }));
    this.#last = measured;
    if (used.length > 0) await control.submit({ type: "noteUsedSpace", used });
    if (!worker.isStopped && platform.clock.nowMs() - this.#averagedMs >= averageEveryMs) {
      this.#averagedMs = platform.clock.nowMs();
      await control.submit({ type: "averageContributions" });
    }
    worker.noteProgress();
  }
}

/**
 * Adds up the primaries' counts, by project. While a shard of a project is not counted, as after a
 * restart, its sum is too low, and so may only raise its figure.
 */
export function usedSpace(
  state: ClusterState,
  stats: ReadonlyMap<BrickNumber, Pick<BrickStats, "projectBytes" | "mappedShards" | "past">>,
): Map<string, number> {
  const used = new Map(Object.keys(state.projects).map((name) => [name, 0]));
  const counted = new Set<number>();
  for (const [brick, { projectBytes, mappedShards, past }] of stats) {
    // A brick that still counts a shard which another one leads now would count it twice.
    const led = state.shards.filter(({ primary }) => primary === brick);
    const isStale = past.shards.some((shard) => state.shards[shard]?.primary !== brick);
    if (isStale || mappedShards > led.length) continue;
    for (const shard of past.shards) counted.add(shard);
    for (const [name, bytes] of projectBytes) {
      if (used.has(name)) used.set(name, used.get(name)! + bytes);
    }
  }
  for (const { project, shards } of keptVolumes(state)) {
    if (project === undefined || shards.every((shard) => counted.has(shard))) continue;
    used.set(project, Math.max(used.get(project)!, state.projects[project]!.usedBytes ?? 0));
  }
  return used;
}

/** A figure is committed if it crosses a threshold, has moved by a step, or has come to rest. */
function isWorthNoting(project: ProjectRecord, usedBytes: number, lastBytes?: number): boolean {
  const movedBytes = Math.abs(usedBytes - (project.usedBytes ?? 0));
  const crosses = reachedPercent({ ...project, usedBytes }) !== reachedPercent(project);
  const isStep = movedBytes >= stepShare * (quotaOf(project) ?? usedBytes);
  return movedBytes > 0 && (crosses || isStep || usedBytes === lastBytes);
}
