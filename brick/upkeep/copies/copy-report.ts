import { branchesReadBy } from "../../cluster/branches.ts";
import { type BrickHealth, deferredBranchesMax } from "../../cluster/brick-reports.ts";
import { type ClusterState, keptVolumes, type VolumeRecord } from "../../cluster/cluster-state.ts";
import { classMovesIn, unsettledBricks } from "../../cluster/placement/class-moves.ts";
import { balanceGoal } from "../../cluster/placement/fair-share.ts";
import { volumesWithPin } from "../../cluster/placement/pins.ts";
import type { Standing, Subject } from "./backlog.ts";
import type { CopyJob } from "./copy-job.ts";
import type { CopyCause } from "./copy-rows.ts";

/** The backlog of each cause, in the terms of a brick's reports. */

/** The sums over all shards led here. */
export function backlogOf(job: CopyJob, ...causes: CopyCause[]) {
  const all = causes.flatMap((cause) => job.walksOf(cause)).map(({ walk }) => walk.backlog);
  return {
    count: (...standings: Standing[]) =>
      all.reduce((sum, backlog) => sum + backlog.sum("count", standings), 0),
    bytes: (is: Standing, subject?: Subject) =>
      all.reduce((sum, backlog) => sum + backlog.sum("bytes", [is], subject), 0),
    subjects: (...standings: Standing[]) => [
      ...new Set(all.flatMap((backlog) => backlog.subjects(...standings))),
    ],
  };
}

/** The part of a brick's statistics. control/node/brick-stats.ts explains the fields. */
export function copyStats(job: CopyJob, state: ClusterState) {
  const [repair, both] = [backlogOf(job, "repair"), backlogOf(job, "repair", "raise")];
  const leaving = Object.values(state.bricks).flatMap((it) => (it.moving ? it.number : []));
  return {
    repairPending: job.pendingShards().length,
    uncountedShards: job.shardsShortOf("repair", "isScanned").length,
    repairStuck: repair.count("stuck"),
    raiseBlockedBytes: backlogOf(job, "raise").bytes("blocked"),
    repairBlockedBytes: repair.bytes("blocked"),
    repairShort: repair.count("due", "missed", "stuck"),
    moves: [0, ...leaving].map((brick) => ({
      brick,
      doneBytes: job.replacedBytes.get(brick) ?? 0,
      leftBytes: both.bytes("due", brick),
    })),
    repairBytesPerSecond: job.bytesPerSecond("repair") + job.bytesPerSecond("raise"),
    fillBytesPerSecond: job.bytesPerSecond("rebalance"),
    pins: pinStats(job, state),
    pinBytesPerSecond: job.bytesPerSecond("pin"),
    ...classStats(job),
    ...(job.walksOf("shed").length > 0 && { shedBytesPerSecond: job.bytesPerSecond("shed") }),
    singleHolders: repair.subjects("single").map(Number),
    thinHolders: repair.subjects("thin").map((set): number[] => JSON.parse(`[${set}]`)),
  };
}

function pinStats(job: CopyJob, state: ClusterState) {
  const shares = job.walksOf("pin").flatMap(({ replica: { shard, view }, walk }) => {
    if (!walk.isScanned) return [];
    const { backlog } = walk;
    const lacking: Standing[] = ["due", "missed", "stuck", "waiting"];
    const incomplete = new Set(backlog.subjects(...lacking));
    return volumesWithPin(state, shard).map(({ uuid, pin }) => ({
      uuid,
      shard,
      doneBytes: backlog.sum("bytes", ["done"], uuid),
      leftBytes: backlog.sum("bytes", lacking, uuid),
      // The pinned brick also needs a complete map replica, or its chunks are of no use.
      isComplete: !incomplete.has(uuid) && view!.members.includes(pin!),
    }));
  });
  return [...Map.groupBy(shares, ({ uuid }) => uuid)].map(([volume, its]) => ({
    volume,
    doneBytes: its.reduce((sum, { doneBytes }) => sum + doneBytes, 0),
    leftBytes: its.reduce((sum, { leftBytes }) => sum + leftBytes, 0),
    counted: its.map(({ shard }) => shard),
    complete: its.flatMap(({ shard, isComplete }) => (isComplete ? shard : [])),
  }));
}

function classStats(job: CopyJob) {
  const walks = job.walksOf("class").filter(({ walk }) => walk.isScanned);
  if (walks.length === 0) return {};
  const shares = walks.flatMap(({ walk: { backlog } }) =>
    backlog.subjects("done").map((branch) => ({ branch: Number(branch), backlog })),
  );
  const branches = [...Map.groupBy(shares, ({ branch }) => branch)].map(([branch, its]) => {
    const bytes = (is: Standing) =>
      its.reduce((sum, { backlog }) => sum + backlog.sum("bytes", [is], branch), 0);
    return {
      branch,
      doneBytes: bytes("done"),
      dueBytes: bytes("due"),
      otherBytes: bytes("elsewhere"),
    };
  });
  const counted = walks.map(({ replica }) => replica.shard);
  return { classes: { counted, branches, bytesPerSecond: job.bytesPerSecond("class") } };
}

function classHealth(job: CopyJob, state: ClusterState): Pick<BrickHealth, "classMoved"> {
  const moves = classMovesIn(state);
  if (moves.length === 0) return {};
  const open = new Set(job.shardsShortOf("class", "isPassed"));
  // A brick that is away may be the source or the target of a copy that has not moved.
  const left =
    unsettledBricks(state).length > 0 ? backlogOf(job, "class").subjects("elsewhere") : [];
  const isOpen = (volume: VolumeRecord) =>
    volume.shards.some((shard) => open.has(shard)) ||
    [...branchesReadBy(state, volume)].some((branch) => left.includes(branch));
  const volumes = keptVolumes(state).filter((it) => it.classMove !== undefined && isOpen(it));
  // One pass is not enough for flash, which hosts may have filled again meanwhile.
  const bricks = job.shardsShortOf("shed", "isClean").length > 0 ? Object.values(state.bricks) : [];
  const before = [...volumes, ...bricks].flatMap(({ classMove }) =>
    classMove ? classMove - 1 : [],
  );
  return {
    classMoved: { upTo: Math.min(Math.max(...moves), ...before), shardCount: job.shardCount },
  };
}

/** The part of a brick's health, which the leader commits to the cluster state. */
export function copyHealth(
  job: CopyJob,
  state: ClusterState,
): Pick<BrickHealth, "repairPending" | "deferredBranches" | "balanced" | "classMoved"> {
  const branches = backlogOf(job, "raise").subjects("blocked", "waiting").map(Number);
  branches.sort((a, b) => a - b);
  const walks = job.walksOf("rebalance");
  const isOver = walks.length > 0 && walks.every(({ walk }) => walk.isOver);
  return {
    repairPending: job.restoringShards(),
    ...(branches.length > 0 && {
      deferredBranches: branches.length > deferredBranchesMax ? "any" : branches,
    }),
    ...(isOver && { balanced: { goal: balanceGoal(state)!, shardCount: walks.length } }),
    ...classHealth(job, state),
  };
}
