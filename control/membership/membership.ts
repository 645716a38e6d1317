import { isDeepStrictEqual } from "node:util";
import { assert } from "../../brick/assert.ts";
import {
  type BrickHealth,
  type BrickRecord,
  brickOf,
  type ClusterState,
  isReachable,
  isRemoved,
  type VolumeRecord,
  widenedVolumes,
} from "../../brick/cluster/cluster-state.ts";
import { isSpaceComing } from "../../brick/cluster/space-freed.ts";
import { levelRefusal } from "../../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { GarbageReport } from "../planning/gc-planner.ts";
import type { ShardReport } from "../planning/view-planner.ts";
import { removedForGood, storeRefusal } from "../state/brick-commands.ts";
import type { Command } from "../state/commands.ts";
import { isDamaged } from "../state/shard-commands.ts";
import { mayHaveLostPower } from "../state/unit-commands.ts";
import { looksComplete, looksDrained } from "./drained.ts";
import type { Keepalive, ShardStatus } from "./keepalive.ts";
import { nextQuiescence, type Quiescence } from "./quiescence.ts";
import { isSpaceWorthNoting, notedSpace } from "./space-reports.ts";

export interface MembershipTiming {
  readonly keepaliveEveryMs: number;
  /** A brick may act for this long after it sent a keepalive that was answered. */
  readonly leaseMs: number;
  /** Keepalives missed in a row before a brick counts as gone. */
  readonly missedRounds: number;
  /** Clocks of different machines run at rates that differ by at most this share. */
  readonly clockDriftPercent: number;
  /** `down` for this long is `failed`. */
  readonly permanentAfterMs: number;
  /**
   * How long a shard waits for a replica that is down before it copies its older records to another
   * brick. Longer than a server's reboot, which would otherwise copy the whole map in vain.
   * Meanwhile these records have one replica less (docs/failures.md).
   */
  readonly transferAfterMs: number;
  /** Replicas move for speed or balance only after their reason has lasted this long. */
  readonly stableAfterMs: number;
  /** Least time between the starts of two garbage collection epochs. */
  readonly gcEveryMs: number;
  /** The same while a brick with garbage is short of space. */
  readonly gcUrgentEveryMs: number;
}

export const defaultTiming: MembershipTiming = {
  keepaliveEveryMs: 400,
  leaseMs: 2000,
  missedRounds: 3,
  clockDriftPercent: 5,
  permanentAfterMs: 24 * 3600 * 1000,
  transferAfterMs: 15 * 60_000,
  stableAfterMs: 60_000,
  gcEveryMs: 300_000,
  gcUrgentEveryMs: 500,
};

/** The progress of repair is noted in steps of this share of the shards. */
const repairSteps = 8;
/** While something depends on it, the committed cluster time lags by at most this. */
const timeStepMs = 5000;
/** The same while only records that end much later depend on it, such as deleted volumes. */
const slowTimeStepMs = 60_000;

/**
 * What the Raft leader learns from the keepalives of all bricks. It is not replicated: a new leader
 * starts with nothing. Times are of the leader's own clock.
 */
export interface BrickTracker {
  readonly timing: MembershipTiming;
  /** This leader's own start. */
  readonly self: { readonly brick: BrickNumber; readonly boot: number };
  /** When this leader was elected. An earlier leader may have granted leases until then. */
  readonly sinceMs: number;
  /** Keepalives missed before this moment are not counted: this leader was not running. */
  missesCountFromMs: number;
  checkedMs: number;
  readonly heard: Map<BrickNumber, HeardBrick>;
  /** Grows with each keepalive that reports something new about shards. */
  reportsVersion: number;
  /** Bricks whose `brickDown` is in flight: they get no lease until it is settled. */
  readonly goingDown: Set<BrickNumber>;
  /**
   * By uuid of each attached volume: the brick that serves it, and since when this leader knows.
   */
  readonly served: Map<string, { readonly brick: BrickNumber; readonly sinceMs: number }>;
  /** null while the cluster is not quiescent. */
  quiescence: Quiescence | null;
  /** Since when each draining or lost brick has looked drained. */
  readonly drainedSinceMs: Map<BrickNumber, number>;
  /** Since when each volume that was given more copies has looked complete. */
  readonly completeSinceMs: Map<string, number>;
}

interface HeardBrick {
  boot: number;
  heardMs: number;
  /** When the newest lease was granted; null: none by this leader. */
  grantedMs: number | null;
  keepalive: Keepalive;
}

export function createTracker(
  timing: MembershipTiming,
  nowMs: number,
  self: BrickTracker["self"],
): BrickTracker {
  return {
    timing,
    self,
    sinceMs: nowMs,
    missesCountFromMs: nowMs,
    checkedMs: nowMs,
    heard: new Map(),
    reportsVersion: 0,
    goingDown: new Set(),
    served: new Map(),
    quiescence: null,
    drainedSinceMs: new Map(),
    completeSinceMs: new Map(),
  };
}

/** How long after a grant its lease may still be used, by the leader's clock. */
export function leaseSpanMs(timing: MembershipTiming): number {
  return timing.leaseMs * (1 + timing.clockDriftPercent / 100);
}

/** Why a keepalive is refused: it is not from the store that the cluster knows. null: it is. */
export function identityMismatch(
  state: ClusterState,
  number: BrickNumber,
  keepalive: Keepalive,
): string | null {
  const brick = brickOf(state, number);
  if (keepalive.clusterId !== state.clusterId) {
    return `this is cluster ${state.clusterId}, not ${keepalive.clusterId}`;
  }
  if (brick === undefined) {
    if (isRemoved(state, number)) return removedForGood(number);
    return `brick ${number} is not known; it must join first`;
  }
  const level = levelRefusal(state.level, keepalive.levels);
  if (level !== null) return `brick ${number} is refused: ${level}`;
  return storeRefusal(brick, keepalive);
}

/**
 * The code of that refusal. A removed brick must learn of its removal, because it then destroys the
 * keys that it holds.
 */
export function mismatchCode(
  state: ClusterState,
  number: BrickNumber,
  { clusterId, uuid }: Keepalive,
): "removed" | "stranger" {
  const brick = brickOf(state, number);
  const known = clusterId === state.clusterId && (brick === undefined || brick.uuid === uuid);
  return known && isRemoved(state, number) ? "removed" : "stranger";
}

/** Returns false, and ignores the keepalive, if a newer boot of the brick was heard before. */
export function recordKeepalive(
  tracker: BrickTracker,
  from: BrickNumber,
  keepalive: Keepalive,
  nowMs: number,
): boolean {
  const known = tracker.heard.get(from);
  if (known !== undefined && known.boot > keepalive.boot) return false;
  if (known === undefined || known.boot !== keepalive.boot) {
    tracker.heard.set(from, { boot: keepalive.boot, heardMs: nowMs, grantedMs: null, keepalive });
    tracker.reportsVersion += 1;
    return true;
  }
  if (!isDeepStrictEqual(known.keepalive.shards, keepalive.shards)) tracker.reportsVersion += 1;
  known.heardMs = Math.max(known.heardMs, nowMs);
  known.keepalive = keepalive;
  return true;
}

/** Whether the brick may get a lease under this boot. */
export function mayGrant(
  tracker: BrickTracker,
  state: ClusterState,
  number: BrickNumber,
  boot: number,
): boolean {
  const brick = brickOf(state, number);
  return isReachable(brick) && brick!.boot === boot && !tracker.goingDown.has(number);
}

/** Called right before a lease is sent. */
export function recordGrant(tracker: BrickTracker, number: BrickNumber, nowMs: number): void {
  const known = tracker.heard.get(number);
  assert(known !== undefined && !tracker.goingDown.has(number));
  known.grantedMs = nowMs;
}

/**
 * The commands that bring the cluster state in line with the keepalives heard and missed so far.
 * Bricks found gone are added to `goingDown`, and leave it by `downSettled`.
 */
export function membershipCommands(
  tracker: BrickTracker,
  state: ClusterState,
  clusterNowMs: number,
  nowMs: number,
): Command[] {
  const { timing } = tracker;
  // This leader was suspended, and keepalives wait unread in its sockets: count from now.
  if (nowMs - tracker.checkedMs > timing.keepaliveEveryMs) tracker.missesCountFromMs = nowMs;
  tracker.checkedMs = nowMs;
  const commands: Command[] = [];
  if (mayHaveLostPower(state) && hasWitness(tracker, state)) commands.push({ type: "witness" });
  for (const brick of Object.values(state.bricks)) {
    const { number } = brick;
    const newest = tracker.heard.get(number);
    // A newer boot that is not announced yet does not count as a sign of life of this one.
    const heard = newest?.boot === brick.boot ? newest : undefined;
    if (isReachable(brick)) {
      if (!tracker.goingDown.has(number) && isGone(tracker, heard, nowMs)) {
        tracker.goingDown.add(number);
        commands.push({ type: "brickDown", number, boot: brick.boot });
      } else if (heard !== undefined) commands.push(...spaceCommands(state, heard));
      continue;
    }
    const waiting = brick.status === "down" || brick.status === "draining";
    if (waiting && clusterNowMs - brick.downSinceMs >= timing.permanentAfterMs) {
      const back = newest !== undefined && isHeardNow(tracker, newest, nowMs);
      if (!back) commands.push({ type: "brickFailed", number });
    }
  }
  return commands;
}

/** The command that a keepalive calls for at once: to announce a start, or that a brick is back. */
export function arrivalCommand(
  tracker: BrickTracker,
  state: ClusterState,
  number: BrickNumber,
  keepalive: Keepalive,
): Command | null {
  const brick = brickOf(state, number);
  if (brick === undefined) return null;
  const known = brick.boot === keepalive.boot && brick.incarnation === keepalive.incarnation;
  if (known && isReachable(brick)) return null;
  if (known && (brick.status === "down" || brick.status === "draining")) {
    return { type: "brickUp", number, boot: brick.boot };
  }
  const { uuid, boot, incarnation, peerAddress, portalAddress, apiAddress } = keepalive;
  const { domain, machine, capacityBytes, cut, discarded, setBackBoot } = keepalive;
  return {
    type: "announceBrick",
    number,
    uuid,
    boot,
    incarnation,
    peerAddress,
    portalAddress,
    apiAddress,
    domain,
    ...(machine !== undefined && { machine }),
    capacityBytes,
    cut,
    discarded,
    ...(setBackBoot !== undefined && { setBackBoot }),
    witnessed: hasWitness(tracker, state),
  };
}

/**
 * Whether to wait before a start is announced. A brick that ran before may still be heard and so
 * witness the start (see afterPowerLoss of unit-commands.ts).
 */
export function awaitsWitness(tracker: BrickTracker, state: ClusterState, nowMs: number): boolean {
  const { keepaliveEveryMs, missedRounds } = tracker.timing;
  if (nowMs - tracker.sinceMs >= keepaliveEveryMs * missedRounds) return false;
  if (hasWitness(tracker, state)) return false;
  const ranBefore = Object.values(state.bricks).filter(
    (brick) => isReachable(brick) && !brick.unwitnessed && brick.number !== tracker.self.brick,
  );
  // A brick that is heard under another boot has restarted, and witnesses nothing.
  return ranBefore.some((brick) => !tracker.heard.has(brick.number));
}

/**
 * Whether the cluster has had power since before the unwitnessed starts: this leader, or a brick
 * that it has heard, still runs under a boot that is itself witnessed.
 */
function hasWitness(tracker: BrickTracker, state: ClusterState): boolean {
  const heard = [...tracker.heard].map(([brick, { boot }]) => ({ brick, boot }));
  return [tracker.self, ...heard].some(({ brick: number, boot }) => {
    const brick = brickOf(state, number);
    return isReachable(brick) && !brick!.unwitnessed && brick!.boot === boot;
  });
}

/** Whether to commit the cluster's time: something depends on it, and it has moved on enough. */
export function isTimeWorthNoting(state: ClusterState, clusterNowMs: number): boolean {
  const { clusterTimeMs, deleted, orphans, pendingKeys } = state;
  const sinceMs = clusterNowMs - clusterTimeMs;
  const ending = [...Object.values(deleted), ...orphans, ...Object.values(pendingKeys)];
  if (sinceMs >= slowTimeStepMs && (ending.length > 0 || countsTime(state))) return true;
  // Each record ends only once the committed time says so.
  if (ending.some(({ endsMs }) => clusterTimeMs < endsMs && endsMs <= clusterNowMs)) return true;
  if (sinceMs < timeStepMs) return false;
  return (
    Object.keys(state.joinTokens).length > 0 ||
    state.gc.marked < state.gcEpoch ||
    isSpaceComing(state.spaceFreed, clusterTimeMs, true) ||
    Object.values(state.bricks).some((brick) => brick.downSinceMs > 0) ||
    state.shards.some((shard) => shard.shortSinceMs > 0)
  );
}

/** Whether locks of snapshots or the ages of moments go by the cluster's time. */
function countsTime({ journals, snapshots, clusterTimeMs }: ClusterState): boolean {
  if (Object.keys(journals).length > 0) return true;
  return snapshots.some(({ lockedUntilMs }) => lockedUntilMs > clusterTimeMs);
}

/** A `brickDown` was applied or refused. */
export function downSettled(tracker: BrickTracker, number: BrickNumber): void {
  tracker.goingDown.delete(number);
}

/** Bricks heard recently under the boot that the state names. */
export function heardBricks(
  tracker: BrickTracker,
  state: ClusterState,
  nowMs: number,
): Set<BrickNumber> {
  const bricks = new Set<BrickNumber>();
  for (const [number, heard] of tracker.heard) {
    if (brickOf(state, number)?.boot !== heard.boot) continue;
    if (isHeardNow(tracker, heard, nowMs)) bricks.add(number);
  }
  return bricks;
}

/** What the newest keepalives report on the present views, per shard. */
export function shardReports(tracker: BrickTracker, state: ClusterState): Map<number, ShardReport> {
  const reports = new Map<number, ShardReport>();
  for (const { from, status } of statuses(tracker, state)) {
    const shard = state.shards[status.shard]!;
    const known = reports.get(status.shard);
    const leads = from === shard.primary && brickOf(state, from)?.boot === shard.primaryBoot;
    const report = known ?? { view: shard.view, complete: [], released: false, empty: false };
    const candidate = status.complete === true && shard.candidates.includes(from);
    // A damaged primary has stopped answering, which counts as a release, but only once the state
    // knows of the damage. Before that it would become the primary of the next view again.
    const stopped = status.damaged === true && isDamaged(shard, from);
    const released = leads && (status.released === true || stopped);
    reports.set(status.shard, {
      view: shard.view,
      complete: candidate ? [...report.complete, from] : report.complete,
      released: report.released || released,
      empty: report.empty || (leads && status.empty === true),
    });
  }
  return reports;
}

/**
 * Volumes served by the same brick for `stableAfterMs`, restarts included. Map records are not
 * moved to a gateway that took over from a brick which may soon be back.
 */
export function findStableVolumes(
  tracker: BrickTracker,
  state: ClusterState,
  nowMs: number,
): Set<string> {
  const { served, timing } = tracker;
  for (const uuid of served.keys()) {
    if (state.attachments[uuid]?.brick !== served.get(uuid)!.brick) served.delete(uuid);
  }
  const stable = new Set<string>();
  for (const [uuid, { brick }] of Object.entries(state.attachments)) {
    const known = served.get(uuid);
    if (known === undefined) served.set(uuid, { brick, sinceMs: nowMs });
    else if (nowMs - known.sinceMs >= timing.stableAfterMs) stable.add(uuid);
  }
  return stable;
}

/**
 * Whether the cluster has been quiescent for `stableAfterMs`. Has to be called for every plan.
 */
export function hasLongBeenQuiescent(
  tracker: BrickTracker,
  state: ClusterState,
  nowMs: number,
): boolean {
  tracker.quiescence = nextQuiescence(
    tracker.quiescence,
    state,
    heardBricks(tracker, state, nowMs),
    nowMs,
  );
  return (
    tracker.quiescence !== null &&
    nowMs - tracker.quiescence.sinceMs >= tracker.timing.stableAfterMs
  );
}

/**
 * Draining and lost bricks that have looked drained for two leases. Within the first, every primary
 * has learnt that the brick leaves; within the second, it would have reported that something is
 * left to move.
 */
export function drainedBricks(
  tracker: BrickTracker,
  state: ClusterState,
  nowMs: number,
): Set<BrickNumber> {
  const { drainedSinceMs, timing } = tracker;
  const drained = new Set<BrickNumber>();
  for (const { number, status, moving } of Object.values(state.bricks)) {
    const looksSo = (status === "draining" || moving) && looksDrained(state, number);
    if (heldFor(drainedSinceMs, number, looksSo, nowMs) >= 2 * leaseSpanMs(timing)) {
      drained.add(number);
    }
  }
  return drained;
}

/** Volumes that have all copies that they were given, and have looked so for as long. */
export function completedVolumes(
  { completeSinceMs, timing }: BrickTracker,
  state: ClusterState,
  nowMs: number,
): VolumeRecord[] {
  const widened = widenedVolumes(state);
  const looksSo = widened.length > 0 && looksComplete(state);
  const names = new Set(widened.map(({ uuid, copies }) => `${uuid} ${copies}`));
  for (const name of completeSinceMs.keys()) if (!names.has(name)) completeSinceMs.delete(name);
  return widened.filter(
    ({ uuid, copies }) =>
      heldFor(completeSinceMs, `${uuid} ${copies}`, looksSo, nowMs) >= 2 * leaseSpanMs(timing),
  );
}

/** For how long something has held without a break; -1: it does not. */
function heldFor<Key>(sinceMs: Map<Key, number>, key: Key, holds: boolean, nowMs: number): number {
  if (!holds) {
    sinceMs.delete(key);
    return -1;
  }
  const beganMs = sinceMs.get(key) ?? nowMs;
  sinceMs.set(key, beganMs);
  return nowMs - beganMs;
}

/** Shards whose primary has marked, in the present epoch, everything that they refer to. */
export function markedShards(tracker: BrickTracker, state: ClusterState): Set<number> {
  const marked = new Set<number>();
  for (const { from, status } of statuses(tracker, state)) {
    const shard = state.shards[status.shard]!;
    const leads = from === shard.primary && brickOf(state, from)?.boot === shard.primaryBoot;
    if (leads && status.marked === state.gcEpoch) marked.add(status.shard);
  }
  return marked;
}

/** Reports on garbage from the bricks that answer. */
export function garbageReports(tracker: BrickTracker, state: ClusterState): GarbageReport[] {
  const reports: GarbageReport[] = [];
  for (const [number, { boot, keepalive }] of tracker.heard) {
    const brick = brickOf(state, number);
    if (!isReachable(brick) || brick!.boot !== boot) continue;
    if (keepalive.garbage !== undefined) reports.push(keepalive.garbage);
  }
  return reports;
}

/** Volumes that were changed since the newest moment of their journals, as the primaries report. */
export function changedVolumes(tracker: BrickTracker, state: ClusterState): Set<string> {
  const changed = new Set<string>();
  for (const [number, { boot, keepalive }] of tracker.heard) {
    if (brickOf(state, number)?.boot !== boot) continue;
    for (const uuid of keepalive.changed ?? []) changed.add(uuid);
  }
  return changed;
}

/** Marks replicas that report themselves damaged. */
export function damageCommands(tracker: BrickTracker, state: ClusterState): Command[] {
  const commands: Command[] = [];
  for (const { from, status } of statuses(tracker, state)) {
    const shard = state.shards[status.shard]!;
    if (status.damaged !== true || shard.damaged.includes(from)) continue;
    if (!shard.members.includes(from) && !shard.candidates.includes(from)) continue;
    commands.push({ type: "markDamaged", shard: status.shard, view: shard.view, brick: from });
  }
  return commands;
}

function* statuses(
  tracker: BrickTracker,
  state: ClusterState,
): Generator<{ from: BrickNumber; status: ShardStatus }> {
  for (const [from, heard] of tracker.heard) {
    if (brickOf(state, from)?.boot !== heard.boot) continue;
    for (const status of heard.keepalive.shards) {
      if (state.shards[status.shard]?.view === status.view) yield { from, status };
    }
  }
}

/** Enough keepalives were missed, and every lease that could still run has ended. */
function isGone(tracker: BrickTracker, heard: HeardBrick | undefined, nowMs: number): boolean {
  const { keepaliveEveryMs, missedRounds } = tracker.timing;
  const quietSinceMs = Math.max(heard?.heardMs ?? tracker.sinceMs, tracker.missesCountFromMs);
  const leaseFromMs = Math.max(heard?.grantedMs ?? tracker.sinceMs, tracker.sinceMs);
  return (
    nowMs - quietSinceMs >= keepaliveEveryMs * missedRounds &&
    nowMs >= leaseFromMs + leaseSpanMs(tracker.timing)
  );
}

function isHeardNow(tracker: BrickTracker, heard: HeardBrick, nowMs: number): boolean {
  const { keepaliveEveryMs, missedRounds } = tracker.timing;
  const fromMs = Math.max(heard.heardMs, tracker.missesCountFromMs);
  return nowMs - fromMs < keepaliveEveryMs * missedRounds;
}

function spaceCommands(state: ClusterState, heard: HeardBrick): Command[] {
  const { keepalive } = heard;
  const brick = Object.values(state.bricks).find((record) => record.uuid === keepalive.uuid);
  if (brick === undefined) return [];
  const worse = isHealthWorthNoting(state, brick, keepalive.health);
  if (!worse && !isSpaceWorthNoting(brick, keepalive)) return [];
  const health = worse ? keepalive.health : brick.health;
  return [{ type: "brickSpace", number: brick.number, ...notedSpace(keepalive), health }];
}

/** Progress of repair is noted when it begins, when it ends, and in steps in between. */
function isHealthWorthNoting(
  state: ClusterState,
  brick: BrickRecord,
  health: BrickHealth,
): boolean {
  const known = brick.health;
  const { repairPending } = health;
  if (!isDeepStrictEqual({ ...known, repairPending }, health)) return true;
  if (repairPending > 0 !== known.repairPending > 0) return true;
  const step = Math.max(1, Math.floor(state.shards.length / repairSteps));
  return Math.abs(repairPending - known.repairPending) >= step;
}
