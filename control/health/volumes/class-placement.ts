import { branchesReadBy } from "../../../brick/cluster/branches.ts";
import type { VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import {
  lacksHeadroom,
  shedPartIn,
  unsettledBricks,
  wantedShareOf,
} from "../../../brick/cluster/placement/class-moves.ts";
import { classRank, classRankOf, mixOf } from "../../../brick/cluster/placement/device-classes.ts";
import { slackBytesOf } from "../../../brick/cluster/space/brick-space.ts";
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
  const bricks = mixOf(state).byClass.get(deviceClass) ?? [];
  const isOpen = bricks.some(
    (it) => classRankOf(state, deviceClass, it.number) === classRank.suits,
  );
  const space = bricks.length === 0 ? "absent" : isOpen ? "open" : "full";
  const counted = isCounted(facts, volume);
  const otherBytes = sumOf(facts, volume, "otherBytes") + sumOf(facts, volume, "dueBytes");
  return { space, moving: classMove !== undefined, counted, otherBytes };
}

/** One job for each volume whose copies move to its class, and one for the flash that sheds. */
export function classJobs(facts: Facts): Job[] {
  const moving = Object.values(facts.state.volumes).filter((it) => it.classMove !== undefined);
  return [...moving.map((volume) => moveJob(facts, volume)), ...shedJobs(facts)];
}

function moveJob(facts: Facts, volume: VolumeRecord): Job {
  const { bytesPerSecond, dueBytes: allDueBytes } = reportsIn(facts);
  const unsettled = unsettledBricks(facts.state);
  const dueBytes = sumOf(facts, volume, "dueBytes");
  // Copies that cannot move are left where they are, unless a brick may yet come back.
  const waitingBytes = unsettled.length > 0 ? sumOf(facts, volume, "otherBytes") : 0;
  const rate = (bytesPerSecond * dueBytes) / Math.max(1, allDueBytes);
  const progress = isCounted(facts, volume)
    ? progressOf(sumOf(facts, volume, "doneBytes"), dueBytes + waitingBytes, rate)
    : progressOf(0, 0, 0);
  const waitsFor = unsettled.length > 0 ? `${bricksText(unsettled)} must be up, or replaced` : "";
  const what = `moving volume ${volume.name} to ${volume.deviceClass}`;
  const job = { kind: "rebalance", state: "running", what, volume: volume.name } as const;
  return { ...job, ...progressView(progress, waitsFor) };
}

/** Shedding ends once the flash has its headroom, so the free space there is its progress. */
function shedJobs({ state, stats }: Facts): Job[] {
  const part = shedPartIn(state);
  const bricks = Object.values(state.bricks).filter(
    (brick) => brick.classMove !== undefined && lacksHeadroom(state, brick, part),
  );
  if (bricks.length === 0) return [];
  let [freeBytes, wantedBytes] = [0, 0];
  for (const brick of bricks) {
    freeBytes += Math.max(0, slackBytesOf(brick));
    wantedBytes += Math.ceil(part * wantedShareOf(state, brick) * brick.capacityBytes);
  }
  const rate = stats.values().reduce((sum, it) => sum + (it.shedBytesPerSecond ?? 0), 0);
  const from = bricksText(bricks.map(({ number }) => number));
  const what = `moving data from ${from} to hdd, to keep flash free for small writes`;
  const progress = progressOf(freeBytes, wantedBytes - freeBytes, rate);
  return [{ kind: "rebalance", state: "running", what, ...progressView(progress, "") }];
}

function isCounted(facts: Facts, { shards }: VolumeRecord): boolean {
  return !mixOf(facts.state).isMixed || shards.every((it) => reportsIn(facts).shards.has(it));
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
