import {
  type BrickRecord,
  type ClusterState,
  isReachable,
  keptVolumes,
  replicasOf,
  type VolumeRecord,
  widenedVolumes,
} from "../../brick/cluster/cluster-state.ts";
import { flatteningOf } from "../../brick/cluster/flattening.ts";
import {
  awayBricks,
  isAllMoved,
  shareBytesOf,
  waitsForIdleHosts,
} from "../../brick/cluster/placement/fair-share.ts";
import { spaceInView } from "../../brick/cluster/placement/full-bricks.ts";
import { isLasting } from "../../brick/cluster/placement/placement.ts";
import { sanitizeWhole } from "../../brick/logical-unit/sanitize.ts";
import { type Progress, progressOf } from "../../brick/metrics/progress.ts";
import { awaitsConversion } from "../../brick/volume/restore/volume-restore.ts";
import { type Job, job as jobSchema } from "../api/resources/cluster-resources.ts";
import { progressView } from "../api/resources/fields.ts";
import type { BrickStats } from "../node/brick-stats.ts";
import { bricksText } from "../state/counted-text.ts";
import { replicasNow } from "../state/shards/shard-commands.ts";
import { longestOrigins } from "../state/snapshots/flatten-commands.ts";
import { backupJobs } from "./backups/backup-status.ts";
import { type HealthInput, notedAt, repairWaitText } from "./health-input.ts";
import { resyncJobs } from "./mirrors/mirror-status.ts";
import { type Facts, isCounted } from "./safety.ts";
import { classJobs } from "./volumes/class-placement.ts";
import { codeJobs, codingOf } from "./volumes/coding.ts";
import { type CopyLimit, raiseLimit, rebuildLimit, repairLimit } from "./volumes/copy-limit.ts";
import { pinnedCopyOf } from "./volumes/pinned-copy.ts";

/** The jobs that are running or stalled. */
export function jobsOf(facts: HealthInput): Job[] {
  const bricks = Object.values(facts.state.bricks);
  const jobs = bricks.flatMap((brick) => {
    if (brick.moving) return [moveJob(facts, brick)];
    return isRebalancing(brick) ? [rebalanceJob(facts, brick)] : [];
  });
  const ofVolumes = [
    ...pinJobs(facts),
    ...classJobs(facts),
    ...codeJobs(facts),
    ...erasures(facts),
    ...backupJobs(facts),
    ...restores(facts),
    ...resyncJobs(facts),
    ...flattenJobs(facts),
  ];
  const started = startedJobs(facts.stats).filter(({ state }) => state === "running");
  return [...jobs, ...missingCopies(facts), ...ofVolumes, ...started];
}

/** The jobs started through the API, including those that ended recently. */
export function startedJobs(stats: HealthInput["stats"]): Job[] {
  const reported = [...stats.values()].flatMap(({ jobs }) => jobs);
  return reported.flatMap((job) => jobSchema.safeParse(job).data ?? []);
}

/** Builds a running job. `waitsFor` says what stalls it, and is empty if nothing does. */
function running(job: Omit<Job, "state">, progress: Progress, waitsFor: string): Job {
  return { ...job, state: "running", ...progressView(progress, waitsFor) };
}

/** One job for each pinned copy that is incomplete. */
function pinJobs(facts: HealthInput): Job[] {
  return Object.values(facts.state.volumes).flatMap((volume) => {
    const pin = pinnedCopyOf(facts, volume);
    if (pin === undefined || pin.doneBytes === pin.totalBytes) return [];
    const { brick, complete: _complete, ...progress } = pin;
    const what = `updating the pinned copy of volume ${volume.name} on brick ${brick}`;
    return [{ kind: "pin", state: "running", what, volume: volume.name, ...progress }];
  });
}

function missingCopies(facts: HealthInput): Job[] {
  const progress = copyProgress(facts, 0);
  const widened = widenedVolumes(facts.state);
  if (widened.length > 0) {
    // Data that go straight to fragments show in the job that converts them.
    const copied = widened.filter((it) => !(it.dataFragments && codingOf(facts, it)?.dueBytes));
    return copied.length === 0 ? [] : [protectJob(facts, copied, progress)];
  }
  if (progress.totalBytes === progress.doneBytes) return [];
  const what = "rebuilding copies that were missed while bricks were down";
  return [running({ kind: "repair", what }, progress, "")];
}

function protectJob(
  facts: HealthInput,
  [first, ...others]: readonly VolumeRecord[],
  progress: Progress,
): Job {
  const { name, copies, copiesMade } = first!;
  const what =
    others.length === 0
      ? `making ${copies} copies of volume ${name}, which had ${copiesMade}`
      : `making more copies of ${others.length + 1} volumes`;
  const bricks = Object.values(facts.state.bricks).filter(isLasting);
  const isShort = bricks.filter(isReachable).length < copies;
  const forBricks = isShort ? `fewer than ${copies} bricks are up: start those that are down` : "";
  const { doneBytes, totalBytes, bytesPerSecond } = progress;
  const leftBytes = totalBytes - doneBytes + sumOf(facts.stats, (it) => it.raiseBlockedBytes);
  const waitsFor = copiesWaitFor(facts) || forBricks || limitText(raiseHindrance(facts));
  return running(
    { kind: "replicate", what },
    progressOf(doneBytes, leftBytes, bytesPerSecond),
    waitsFor || (leftBytes === 0 ? mapWaitsFor(facts.state) : ""),
  );
}

/** Further copies count only once the whole address map has its replicas. */
function mapWaitsFor(state: ClusterState): string {
  const wanted = replicasNow(state);
  const isShort = state.shards.some(({ members }, shard) => members.length < wanted(shard));
  const down = Object.values(state.bricks).filter(({ status }) => status === "down");
  if (!isShort || down.length === 0) return "";
  return `the address map is short of replicas: start ${bricksText(down.map(({ number }) => number))}`;
}

/** The lack of space that keeps volumes from getting more copies, or null. */
export function raiseHindrance({ state, stats }: HealthInput): CopyLimit | null {
  return raiseLimit(
    state,
    sumOf(stats, ({ raiseBlockedBytes }) => raiseBlockedBytes),
  );
}

/** The lack of space that keeps missing copies from being made, or null. */
export function rebuildHindrance({ state, stats }: Facts): CopyLimit | null {
  return rebuildLimit(state, sumOf(stats, blockedBytesOf));
}

/** One job for each volume that a host is erasing with SANITIZE. */
function erasures(facts: HealthInput): Job[] {
  const { state, wallMs } = facts;
  return Object.values(state.volumes).flatMap(({ uuid, name, sizeBytes }) => {
    const sanitize = state.units[uuid]?.sanitize;
    if (sanitize?.state !== "running") return [];
    const doneBytes = Math.floor((sanitize.progress / sanitizeWhole) * sizeBytes);
    const sinceMs = notedAt(facts, "sanitize_begun", `volume ${name}`);
    const bytesPerSecond = sinceMs === 0 ? 0 : (doneBytes / Math.max(1, wallMs - sinceMs)) * 1000;
    return [
      running(
        { kind: "erase", volume: name, what: `erasing volume ${name}` },
        progressOf(doneBytes, sizeBytes - doneBytes, bytesPerSecond),
        sanitize.retiredKey === undefined ? "" : oldKeyWaitsFor(state),
      ),
    ];
  });
}

const conversionWaitText =
  "the bricks are nearly full, so it waits until its data are coded or compressed; if that takes hours, add a brick, delete data, or turn both off with `endisk volume set`";

/** One job for each volume that is being restored from a backup. */
function restores(facts: HealthInput): Job[] {
  return Object.values(facts.state.volumes).flatMap((volume) => {
    const { name, restore } = volume;
    if (restore === undefined) return [];
    const { sizeBytes, fault, damage, isLossAccepted = false } = restore;
    const { ranges = [], passedBytes = restore.doneBytes } = damage ?? {};
    // Only the brick that serves the repository knows where the data lie.
    const { doneBytes = 0, totalBytes = 0 } =
      [...facts.stats.values()]
        .flatMap((stats) => stats.restores ?? [])
        .filter(({ uuid }) => uuid === volume.uuid)
        .sort((a, b) => b.doneBytes - a.doneBytes)[0] ?? {};
    const isRestRestored = passedBytes === sizeBytes;
    const pause = awaitsConversion(facts.state, volume) ? conversionWaitText : "";
    const waitsFor = fault || (isRestRestored && !isLossAccepted ? "its backup is damaged" : pause);
    const sinceMs = notedAt(facts, "volume_created", `volume ${name}`);
    const isMoving = sinceMs > 0 && waitsFor === "";
    const bytesPerSecond = isMoving ? (doneBytes / Math.max(1, facts.wallMs - sinceMs)) * 1000 : 0;
    const job = running(
      { kind: "restore", volume: name, what: `restoring volume ${name} from its backup` },
      progressOf(doneBytes, totalBytes - doneBytes, bytesPerSecond),
      waitsFor,
    );
    if (damage === undefined || isLossAccepted) return job;
    const damaged = ranges.map(([first, end]) => ({
      offsetBytes: first,
      lengthBytes: end - first,
    }));
    return { ...job, damage: { ranges: damaged, restRestored: isRestRestored } };
  });
}

/** One job for each chain of clones that is being flattened, named after its newest volume. */
function flattenJobs({ state }: HealthInput): Job[] {
  return (state.flattenings ?? []).flatMap((flattening) => {
    const [volume] = keptVolumes(state)
      .filter((kept) => flatteningOf([flattening], longestOrigins(state, kept)))
      .sort((a, b) => b.branch - a.branch);
    if (volume === undefined) return [];
    const { name, shards } = volume;
    const { shardsLeft } = flattening;
    const doneText = `${shards.length - shardsLeft.length} of ${shards.length} shards done`;
    const what = `flattening the chain of clones of volume ${name}: ${doneText}`;
    const isFull = shardsLeft.some(
      (shard) => spaceInView(state, replicasOf(state.shards[shard]!), []) !== "space",
    );
    const waitsFor = isFull ? "a brick is full: free some space, or add a brick" : "";
    return [running({ kind: "flatten", volume: name, what }, progressOf(0, 0, 0), waitsFor)];
  });
}

/** What stalls a crypto erase: bricks that are down still hold the old key, and must delete it. */
function oldKeyWaitsFor({ bricks }: ClusterState): string {
  const away = Object.values(bricks).filter(
    (brick) => brick.status !== "removed" && !isReachable(brick),
  );
  if (away.length === 0) return "";
  return `${bricksText(away.map(({ number }) => number))} must be up to destroy the old key`;
}

function moveJob(facts: HealthInput, { number, status }: BrickRecord): Job {
  const isDrain = status === "draining";
  const what = isDrain
    ? `draining brick ${number}: moving its data to other bricks`
    : `rebuilding the copies of brick ${number} on other bricks`;
  const job = { kind: isDrain ? "drain" : "repair", brick: number, what } as const;
  return running(job, copyProgress(facts, number), copiesWaitFor(facts));
}

/** Why missing copies cannot be rebuilt now; empty if they can. */
function copiesWaitFor(facts: HealthInput): string {
  return limitText(copyHindrance(facts));
}

function limitText(limit: CopyLimit | null): string {
  return limit === null ? "" : `${limit.what}: ${limit.advice}`;
}

/** The obstacle to rebuilding missing copies now, or null if there is none. */
export function copyHindrance({ state, stats }: HealthInput): CopyLimit | null {
  const limit = repairLimit(state);
  const isStuck = sumOf(stats, ({ repairStuck }) => repairStuck) > 0;
  if (limit !== null || !isStuck || sumOf(stats, leftBytesOf) > 0) return limit;
  const forSpace = rebuildHindrance({ state, stats });
  if (forSpace !== null) return forSpace;
  const isAnyAway = Object.values(state.bricks).some(
    (brick) => brick.status !== "removed" && !isReachable(brick),
  );
  return {
    what: "no running brick has the data, or space for it",
    advice: isAnyAway ? "start the bricks that are down, or add one" : "add a brick",
  };
}

/**
 * The progress of re-replicating the data of a draining or lost brick. If `brick` is 0, it covers
 * data that was written with too few copies instead.
 */
export function copyProgress(facts: HealthInput, brick: number): Progress {
  const { stats } = facts;
  if (!isCounted(facts)) return progressOf(0, 0, 0);
  const doneBytes = sumOf(stats, ({ moves }) => moveOf(moves, brick).doneBytes);
  const leftBytes = sumOf(stats, ({ moves }) => moveOf(moves, brick).leftBytes);
  const allLeftBytes = sumOf(stats, leftBytesOf);
  const bytesPerSecond = sumOf(stats, ({ repairBytesPerSecond }) => repairBytesPerSecond);
  const rate = shareOf(bytesPerSecond, leftBytes, allLeftBytes);
  return progressOf(doneBytes, leftBytes + (brick === 0 ? 0 : sumOf(stats, blockedBytesOf)), rate);
}

function moveOf(moves: BrickStats["moves"], brick: number): BrickStats["moves"][number] {
  return moves.find((move) => move.brick === brick) ?? { brick, doneBytes: 0, leftBytes: 0 };
}

function leftBytesOf({ moves }: BrickStats): number {
  return moves.reduce((sum, { leftBytes }) => sum + leftBytes, 0);
}

function blockedBytesOf({ repairBlockedBytes = 0 }: BrickStats): number {
  return repairBlockedBytes;
}

function sumOf(stats: HealthInput["stats"], pick: (report: BrickStats) => number): number {
  return [...stats.values()].reduce((sum, report) => sum + pick(report), 0);
}

function isRebalancing(brick: BrickRecord): boolean {
  return brick.rebalancing && isReachable(brick);
}

function rebalanceJob(facts: HealthInput, brick: BrickRecord): Job {
  const { state, stats } = facts;
  const filling = Object.values(state.bricks).filter(isRebalancing);
  const leftOf = (target: BrickRecord) =>
    Math.max(0, shareBytesOf(state, target) - target.usedBytes);
  const allLeftBytes = filling.reduce((sum, target) => sum + leftOf(target), 0);
  const bytesPerSecond = sumOf(stats, ({ fillBytesPerSecond }) => fillBytesPerSecond);
  const leftBytes = leftOf(brick);
  const rate = shareOf(bytesPerSecond, leftBytes, allLeftBytes);
  const what = `rebalancing: moving data to brick ${brick.number}`;
  const progress = progressOf(brick.usedBytes, Math.round(leftBytes), rate);
  const job = { kind: "rebalance", brick: brick.number, what } as const;
  return running(job, progress, rate > 0 ? "" : rebalanceWaitsFor(facts, brick));
}

function rebalanceWaitsFor({ state, stats }: HealthInput, brick: BrickRecord): string {
  if (brick.isBypassed) return `brick ${brick.number} is bypassed: check its disk`;
  if (state.rebalance === "off") return "`endisk rebalance idle` lets data move again";
  const repair = repairWaitText(stats);
  if (repair !== "") return repair;
  if (isAllMoved(state)) {
    const hasPins = Object.values(state.volumes).some(({ pin }) => pin !== undefined);
    return `no more data belong on it; ${hasPins ? "end a pin, or " : ""}add a brick`;
  }
  const away = awayBricks(state);
  if (away.length > 0)
    return `data move only between bricks that are up: start ${bricksText(away)}`;
  if (!waitsForIdleHosts(state)) return "";
  return "hosts must be idle for this; `endisk rebalance on` does not wait for that";
}

/** Divides a rate among concurrent jobs by their remaining bytes, so they all end together. */
function shareOf(bytesPerSecond: number, leftBytes: number, allLeftBytes: number): number {
  return allLeftBytes === 0 ? 0 : (bytesPerSecond * leftBytes) / allLeftBytes;
}
