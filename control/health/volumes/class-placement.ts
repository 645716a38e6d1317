import { branchesReadBy } from "../../../brick/cluster/branches.ts";
import type { ClusterState, VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { unsettledBricks } from "../../../brick/cluster/placement/class-moves.ts";
import { classRank, classRankOf, mixOf } from "../../../brick/cluster/placement/device-classes.ts";
import { progressOf } from "../../../brick/metrics/progress.ts";
import type { Job, Volume } from "../../api/resources/cluster-resources.ts";
import { progressView } from "../../api/resources/fields.ts";
import { bricksText } from "../../state/counted-text.ts";
import type { HealthInput } from "../health-input.ts";

type Facts = Pick<HealthInput, "state" | "stats">;

/** How a volume's data lie with respect to its device class. Undefined if it prefers none. */
export function classPlacementOf(facts: Facts, volume: VolumeRecord): Volume["placement"] {
  const { state } = facts;
  const { deviceClass, classMove } = volume;
  if (deviceClass === undefined) return undefined;
  const { isMixed, byClass } = mixOf(state);
  const bricks = byClass.get(deviceClass) ?? [];
  const isOpen = bricks.some(
    (it) => classRankOf(state, deviceClass, it.number) === classRank.suits,
  );
  const space = bricks.length === 0 ? "absent" : isOpen ? "open" : "full";
  const counted = !isMixed || volume.shards.every((shard) => reportsIn(facts).shards.has(shard));
  const otherBytes = sumOf(facts, volume, "otherBytes") + sumOf(facts, volume, "dueBytes");
  return { space, moving: classMove !== undefined, counted, otherBytes };
}

/** One job for each volume whose copies move to its class, and for each flash brick that sheds. */
export function classJobs(facts: Facts): Job[] {
  const { state } = facts;
  const { bytesPerSecond, dueBytes } = reportsIn(facts);
  const job = (about: Pick<Job, "what" | "volume">, doneBytes: number, leftBytes: number): Job => {
    const rate = (bytesPerSecond * leftBytes) / Math.max(1, dueBytes);
    const progress = progressView(progressOf(doneBytes, leftBytes, rate), waitsFor(state));
    return { kind: "rebalance", state: "running", ...about, ...progress };
  };
  const jobs = Object.values(state.volumes)
    .filter(({ classMove }) => classMove !== undefined)
    .map((volume) => {
      const about = { what: `moving volume ${volume.name} to ${volume.deviceClass}` };
      const [done, due] = [sumOf(facts, volume, "doneBytes"), sumOf(facts, volume, "dueBytes")];
      return job({ ...about, volume: volume.name }, done, due);
    });
  const shedding = Object.values(state.bricks).flatMap((it) => (it.classMove ? it.number : []));
  if (shedding.length === 0) return jobs;
  const what = `moving data from ${bricksText(shedding)} to hdd, to keep flash free for small writes`;
  // It ends once the flash has its headroom, so what could move says nothing of its progress.
  return [...jobs, job({ what }, 0, 0)];
}

function waitsFor(state: ClusterState): string {
  const bricks = unsettledBricks(state);
  return bricks.length === 0 ? "" : `${bricksText(bricks)} must be up, or replaced`;
}

function sumOf(facts: Facts, volume: VolumeRecord, part: `${"done" | "due" | "other"}Bytes`) {
  const { byBranch } = reportsIn(facts);
  const reports = [...branchesReadBy(facts.state, volume)].flatMap((it) => byBranch.get(it) ?? []);
  return reports.reduce((sum, report) => sum + report[part], 0);
}

/** A cache, because a volume list asks for every volume with the same reports. */
const known = new WeakMap<Facts["stats"], ReturnType<typeof joinedReports>>();

function reportsIn({ stats }: Facts) {
  return known.getOrInsertComputed(stats, joinedReports);
}

function joinedReports(stats: Facts["stats"]) {
  const reports = [...stats.values()].flatMap(({ classes }) => classes ?? []);
  const branches = reports.flatMap((report) => report.branches);
  return {
    shards: new Set(reports.flatMap(({ counted }) => counted)),
    byBranch: Map.groupBy(branches, ({ branch }) => branch),
    dueBytes: branches.reduce((sum, { dueBytes }) => sum + dueBytes, 0),
    bytesPerSecond: reports.reduce((sum, { bytesPerSecond }) => sum + bytesPerSecond, 0),
  };
}
