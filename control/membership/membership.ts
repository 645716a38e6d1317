import { isDeepStrictEqual } from "node:util";
import { assert } from "../../brick/assert.ts";
import type { BrickHealth } from "../../brick/cluster/brick-reports.ts";
import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  isReachable,
  isRemoved,
  type VolumeRecord,
  widenedVolumes,
} from "../../brick/cluster/cluster-state.ts";
import { markPassOf } from "../../brick/cluster/epochs.ts";
import { isSpaceComing } from "../../brick/cluster/space-freed.ts";
import { levelRefusal } from "../../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { GarbageReport } from "../planning/gc-planner.ts";
import type { ShardReport } from "../planning/view-planner.ts";
import { removedForGood, storeRefusal } from "../state/bricks/brick-commands.ts";
import type { Command } from "../state/commands.ts";
import { mayHaveLostPower } from "../state/hosts/unit-commands.ts";
import { isDamaged } from "../state/shards/shard-commands.ts";
import { type AbsenceTiming, absenceCommand } from "./absence.ts";
import { isRaiseDeferred, looksComplete, looksDrained } from "./drained.ts";
import type { Keepalive, ShardStatus } from "./keepalive.ts";
import { nextQuiescence, type Quiescence } from "./quiescence.ts";
import { hasBecomeShort, notedSpace, shouldCommitSpace } from "./space-reports.ts";

/**
 * A brick must stop serving before another takes over, even if it is only partitioned. So bricks
 * serve under leases, which they renew by keepalives to the Raft leader. The leader marks a silent
 * brick down only after its last lease has expired. This file holds the leader's side of that.
 */

export interface MembershipTiming extends AbsenceTiming {
  readonly keepaliveEveryMs: number;
  /** The lease duration, counted from when the brick sent the keepalive. */
  readonly leaseMs: number;
  /** Consecutive missed keepalives before a brick is marked down. */
  readonly missedRounds: number;
  /** The most by which the clock rates of two machines may differ. */
  readonly clockDriftPercent: number;
  /**
   * How long a shard waits for a replica that is down before it copies its older records to another
   * brick. Longer than a server's reboot, which would otherwise copy the whole map needlessly.
   * Meanwhile these records are under-replicated (docs/failures.md).
   */
  readonly transferAfterMs: number;
  /** How long conditions must be stable before replicas are moved for performance or balance. */
  readonly stableAfterMs: number;
  /** Minimum interval between the starts of two garbage collection epochs. */
  readonly gcEveryMs: number;
  /** Replaces `gcEveryMs` while a brick that has garbage is short of space. */
  readonly gcUrgentEveryMs: number;
}

export const defaultTiming: MembershipTiming = {
  keepaliveEveryMs: 400,
  leaseMs: 2000,
  missedRounds: 3,
  clockDriftPercent: 5,
  silentAfterMs: 30 * 60_000,
  permanentAfterMs: 24 * 3600 * 1000,
  transferAfterMs: 15 * 60_000,
  stableAfterMs: 60_000,
  gcEveryMs: 300_000,
  gcUrgentEveryMs: 500,
};

/** Repair progress is committed to the cluster state in this many steps, to limit Raft traffic. */
const repairSteps = 8;
/** The most that the committed cluster time may lag while a timer depends on it. */
const timeStepMs = 5000;
/** The most that the committed cluster time may lag for long timers, such as volume retention. */
const slowTimeStepMs = 60_000;

/**
 * What the Raft leader learns from the keepalives of all bricks. It is not replicated: a new leader
 * starts with nothing. Times are of the leader's own clock.
 */
export interface BrickTracker {
  readonly timing: MembershipTiming;
  /** The leader's own brick number and boot number. */
  readonly self: { readonly brick: BrickNumber; readonly boot: number };
  /** When this leader was elected. An earlier leader may have granted leases until then. */
  readonly sinceMs: number;
  /** Keepalives missed before this time do not count, because this leader was not running. */
  missesCountFromMs: number;
  checkedMs: number;
  readonly heard: Map<BrickNumber, HeardBrick>;
  /** Incremented by each keepalive with a changed shard report. */
  reportsVersion: number;
  /** Bricks whose `brickDown` is in flight. They get no lease until its outcome is known. */
  readonly goingDown: Set<BrickNumber>;
  /** By volume uuid: its gateway brick, and when this leader first saw it as the gateway. */
  readonly served: Map<string, { readonly brick: BrickNumber; readonly sinceMs: number }>;
  /** The current period in which the cluster is healthy and moves no data; null if it is not. */
  quiescence: Quiescence | null;
  /** Since when each draining or lost brick has appeared drained. */
  readonly drainedSinceMs: Map<BrickNumber, number>;
  /** Since when each volume with an increased copy count has appeared fully replicated. */
  readonly completeSinceMs: Map<string, number>;
}

interface HeardBrick {
  boot: number;
  heardMs: number;
  /** When this leader last granted a lease; null if it has not. */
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
function leaseSpanMs(timing: MembershipTiming): number {
  return timing.leaseMs * (1 + timing.clockDriftPercent / 100);
}

/** Why a keepalive's sender is not the brick that the cluster state records; null if it is. */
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
 * The refusal code for an identity mismatch. A removed brick must get "removed", because it then
 * destroys its keys.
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

/** Records a keepalive. Returns false and ignores it if it predates the brick's latest restart. */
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
  const reportsOf = ({ shards, marksChecked }: Keepalive) => [shards, marksChecked];
  if (!isDeepStrictEqual(reportsOf(known.keepalive), reportsOf(keepalive))) {
    tracker.reportsVersion += 1;
  }
  known.heardMs = Math.max(known.heardMs, nowMs);
  known.keepalive = keepalive;
  return true;
}

/** Whether the brick's process with this boot number may get a lease. */
export function mayGrant(
  tracker: BrickTracker,
  state: ClusterState,
  number: BrickNumber,
  boot: number,
): boolean {
  const brick = brickOf(state, number);
  return isReachable(brick) && brick!.boot === boot && !tracker.goingDown.has(number);
}

/** Records the time of a grant. Must be called right before the lease is sent. */
export function recordGrant(tracker: BrickTracker, number: BrickNumber, nowMs: number): void {
  const known = tracker.heard.get(number);
  assert(known !== undefined && !tracker.goingDown.has(number));
  known.grantedMs = nowMs;
}

/**
 * The commands that update the cluster state from the keepalives received and missed so far.
 * Timed-out bricks stay in `goingDown` until `downSettled` is called.
 */
export function membershipCommands(
  tracker: BrickTracker,
  state: ClusterState,
  clusterNowMs: number,
  nowMs: number,
): Command[] {
  const { timing } = tracker;
  // This leader was suspended, so keepalives may be unread in its sockets: count from now.
  if (nowMs - tracker.checkedMs > timing.keepaliveEveryMs) tracker.missesCountFromMs = nowMs;
  tracker.checkedMs = nowMs;
  const commands: Command[] = [];
  if (mayHaveLostPower(state) && hasSurvivor(tracker, state))
    commands.push({ type: "ruleOutPowerLoss" });
  for (const brick of Object.values(state.bricks)) {
    const { number } = brick;
    const newest = tracker.heard.get(number);
    // Keepalives from a restarted process do not count until its new boot number is committed.
    const heard = newest?.boot === brick.boot ? newest : undefined;
    if (isReachable(brick)) {
      if (!tracker.goingDown.has(number) && isGone(tracker, heard, nowMs)) {
        tracker.goingDown.add(number);
        commands.push({ type: "brickDown", number, boot: brick.boot });
      } else if (heard !== undefined) commands.push(...spaceCommands(state, brick, heard));
      continue;
    }
    const isBack = newest !== undefined && isHeardNow(tracker, newest, nowMs);
    const due = isBack ? null : absenceCommand(state, brick, timing, clusterNowMs);
    if (due !== null) commands.push(due);
  }
  return commands;
}

/** The command to commit at once for a keepalive: one that records a restart or marks it up. */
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
  const { domain, machine, capacityBytes, cut, discarded, rolledBackBoot } = keepalive;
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
    ...(keepalive.deviceClass && { deviceClass: keepalive.deviceClass }),
    capacityBytes,
    cut,
    discarded,
    ...(rolledBackBoot !== undefined && { rolledBackBoot }),
    hasSurvivor: hasSurvivor(tracker, state),
  };
}

/**
 * Whether to delay recording a brick's restart. Another brick that kept running may yet send a
 * keepalive, which would rule out a cluster-wide power loss (afterPowerLoss in unit-commands.ts).
 */
export function awaitsSurvivor(tracker: BrickTracker, state: ClusterState, nowMs: number): boolean {
  const { keepaliveEveryMs, missedRounds } = tracker.timing;
  if (nowMs - tracker.sinceMs >= keepaliveEveryMs * missedRounds) return false;
  if (hasSurvivor(tracker, state)) return false;
  const ranBefore = Object.values(state.bricks).filter(
    (brick) => isReachable(brick) && !brick.isPowerInDoubt && brick.number !== tracker.self.brick,
  );
  // Wait only for bricks not heard from yet. Any that was heard from has restarted too.
  return ranBefore.some((brick) => !tracker.heard.has(brick.number));
}

/**
 * Whether a cluster-wide power loss is ruled out. That takes a survivor: a brick (this leader, or
 * one that sent a keepalive) that has not restarted since a power loss was last ruled out.
 */
function hasSurvivor(tracker: BrickTracker, state: ClusterState): boolean {
  const heard = [...tracker.heard].map(([brick, { boot }]) => ({ brick, boot }));
  return [tracker.self, ...heard].some(({ brick: number, boot }) => {
    const brick = brickOf(state, number);
    return isReachable(brick) && !brick!.isPowerInDoubt && brick!.boot === boot;
  });
}

/** Whether to commit the cluster time: a timer depends on it, and it has advanced enough. */
export function shouldCommitTime(state: ClusterState, clusterNowMs: number): boolean {
  const { clusterTimeMs, deleted, orphans, pendingKeys } = state;
  const sinceMs = clusterNowMs - clusterTimeMs;
  const offers = Object.values(state.sites)
    .flatMap((site) => Object.values(site.offers ?? {}))
    .filter(({ expiresMs }) => expiresMs > clusterTimeMs);
  const expiring = orphans.flatMap(({ expiresMs }) => (expiresMs ? { expiresMs } : []));
  const tables = [deleted, expiring, pendingKeys, state.attachTokens, state.joinTokens, offers];
  const ending = tables.flatMap((table) => Object.values<{ expiresMs: number }>(table));
  if (sinceMs >= slowTimeStepMs && (ending.length > 0 || countsTime(state))) return true;
  // Commit at once when a deadline has passed, because only committed time expires records.
  if (ending.some(({ expiresMs }) => clusterTimeMs < expiresMs && expiresMs <= clusterNowMs))
    return true;
  if (sinceMs < timeStepMs) return false;
  return (
    state.gc.marked < state.gcEpoch ||
    isSpaceComing(state.spaceFreed, clusterTimeMs, true) ||
    Object.values(state.bricks).some((brick) => brick.downSinceMs > 0) ||
    state.shards.some((shard) => shard.shortSinceMs > 0)
  );
}

/** Whether snapshot locks or the ages of history depend on the cluster time. */
function countsTime(state: ClusterState): boolean {
  const { journals, schedules, backupSchedules, selectorSchedules = [] } = state;
  const rules = [Object.keys(journals), schedules, backupSchedules, selectorSchedules];
  if (rules.some(({ length }) => length > 0)) return true;
  return state.snapshots.some(({ lockedUntilMs }) => lockedUntilMs > state.clusterTimeMs);
}

/** Called when a `brickDown` has been applied or refused. */
export function downSettled(tracker: BrickTracker, number: BrickNumber): void {
  tracker.goingDown.delete(number);
}

/** Bricks with a recent keepalive whose boot number matches the cluster state. */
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

/** By shard: what the replicas last reported in their keepalives about the current view. */
export function shardReports(tracker: BrickTracker, state: ClusterState): Map<number, ShardReport> {
  const reports = new Map<number, ShardReport>();
  for (const { from, status } of statuses(tracker, state)) {
    const shard = state.shards[status.shard]!;
    const known = reports.get(status.shard);
    const leads = from === shard.primary && brickOf(state, from)?.boot === shard.primaryBoot;
    const report = known ?? { view: shard.view, complete: [], released: false, empty: false };
    const candidate = status.complete === true && shard.candidates.includes(from);
    // A damaged primary has stopped serving. Treat it as having stepped down only once the damage
    // is committed, or the planner would choose it as primary again.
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
 * Volumes served by the same brick for `stableAfterMs`, across restarts. The delay keeps map
 * records from moving to a gateway that only stands in for a brick that may soon be back.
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

/** Whether the cluster has been healthy and idle for `stableAfterMs`. Call it for every plan. */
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
 * Draining and lost bricks that have appeared drained for two lease periods. In the first, every
 * primary learns that the brick is leaving. In the second, it would report data left to move.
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

/** Volumes whose raised copy count has appeared to be met for two lease periods. */
export function completedVolumes(
  { completeSinceMs, timing }: BrickTracker,
  state: ClusterState,
  nowMs: number,
): VolumeRecord[] {
  const widened = widenedVolumes(state);
  const looksSo = widened.length > 0 && looksComplete(state);
  const names = new Set(widened.map(({ uuid, copies }) => `${uuid} ${copies}`));
  for (const name of completeSinceMs.keys()) if (!names.has(name)) completeSinceMs.delete(name);
  return widened.filter((volume) => {
    const isMet = looksSo && !isRaiseDeferred(state, volume);
    const name = `${volume.uuid} ${volume.copies}`;
    return heldFor(completeSinceMs, name, isMet, nowMs) >= 2 * leaseSpanMs(timing);
  });
}

/** How long a condition has held without interruption; -1 if it does not hold now. */
export function heldFor<Key>(
  sinceMs: Map<Key, number>,
  key: Key,
  holds: boolean,
  nowMs: number,
): number {
  if (!holds) {
    sinceMs.delete(key);
    return -1;
  }
  const beganMs = sinceMs.get(key) ?? nowMs;
  sinceMs.set(key, beganMs);
  return nowMs - beganMs;
}

/** Shards whose primary has marked every referenced chunk in the current pass of GC. */
export function markedShards(tracker: BrickTracker, state: ClusterState): Set<number> {
  const marked = new Set<number>();
  for (const { from, status } of statuses(tracker, state)) {
    const shard = state.shards[status.shard]!;
    const leads = from === shard.primary && brickOf(state, from)?.boot === shard.primaryBoot;
    if (leads && status.marked === markPassOf(state)) marked.add(status.shard);
  }
  return marked;
}

/** For the bricks that have checked the current GC epoch's marks, whether the check passed. */
export function markChecks(tracker: BrickTracker, state: ClusterState): Map<BrickNumber, boolean> {
  const checks = new Map<BrickNumber, boolean>();
  for (const [number, { keepalive }] of tracker.heard) {
    const check = keepalive.marksChecked;
    if (check?.epoch === state.gcEpoch) checks.set(number, check.hasPassed);
  }
  return checks;
}

/** The garbage reports of the reachable bricks. */
export function garbageReports(tracker: BrickTracker, state: ClusterState): GarbageReport[] {
  const reports: GarbageReport[] = [];
  for (const [number, { boot, keepalive }] of tracker.heard) {
    const brick = brickOf(state, number);
    if (!isReachable(brick) || brick!.boot !== boot) continue;
    if (keepalive.garbage !== undefined) reports.push(keepalive.garbage);
  }
  return reports;
}

/** Volumes written since their newest recovery point, as reported by the primaries. */
export function changedVolumes(tracker: BrickTracker, state: ClusterState): Set<string> {
  const changed = new Set<string>();
  for (const [number, { boot, keepalive }] of tracker.heard) {
    if (brickOf(state, number)?.boot !== boot) continue;
    for (const uuid of keepalive.changed ?? []) changed.add(uuid);
  }
  return changed;
}

/** The `markDamaged` commands for replicas that report themselves damaged. */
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

/** Whether enough keepalives were missed, and every lease of the brick has expired. */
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

/**
 * The report of a brick that has just become short of space. It cannot wait for the next check:
 * until gateways know, they send it chunks inside map entries, which it cannot hold back.
 */
export function shortageCommands(
  tracker: BrickTracker,
  state: ClusterState,
  from: BrickNumber,
): Command[] {
  const heard = tracker.heard.get(from)!;
  if (!mayGrant(tracker, state, from, heard.boot)) return [];
  const brick = brickOf(state, from)!;
  return hasBecomeShort(brick, heard.keepalive) ? spaceCommands(state, brick, heard) : [];
}

function spaceCommands(state: ClusterState, brick: BrickRecord, heard: HeardBrick): Command[] {
  const { keepalive } = heard;
  const worse = isHealthWorthNoting(state, brick, keepalive.health);
  if (!worse && !shouldCommitSpace(state, brick, keepalive)) return [];
  const health = worse ? keepalive.health : brick.health;
  return [{ type: "brickSpace", number: brick.number, ...notedSpace(keepalive), health }];
}

/** Whether to commit a health report: at the start and end of a repair, and in steps between. */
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
