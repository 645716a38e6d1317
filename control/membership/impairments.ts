import type { Impairment } from "../../brick/cluster/brick-reports.ts";
import {
  type BrickRecord,
  type ClusterState,
  isReachable,
} from "../../brick/cluster/cluster-state.ts";
import { hasSickDisk } from "../../brick/cluster/placement/bypass.ts";
import type { DiskLatency } from "../../brick/metrics/disk-probe.ts";
import { backoffMs } from "../../brick/platform/pause.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { CommandOf } from "../state/commands.ts";
import type { Keepalive } from "./keepalive.ts";
import { type BrickTracker, heldFor } from "./membership.ts";
import { isNeeded } from "./needed-bricks.ts";

/**
 * A lease shows only that a process runs, and takes two seconds to expire. Writes need not wait
 * that long for a brick whose connection has ended, nor for ever for one whose disk is sick. The
 * Raft leader finds these bricks here, and placement/bypass.ts decides which are left out.
 *
 * A brick that cannot do its job at all is *kept down*: the leader refuses its keepalives, so that
 * it is like a dead one, unless the cluster would stop without it. It returns once it has been well
 * for a time that doubles with each relapse.
 *
 * Silence alone is no impairment, because a busy machine is silent too. A disk is judged beside
 * its peers: when all are slow, leaving one out would only load the others.
 */

/** Enough for a brick that runs to connect again. */
const reconnectMs = 200;
const hungMs = 3000;
/** With the lease and the failover that follow, hosts then wait for less than 15 s. */
const downAfterMs = 7000;
/** A second hang within this time takes the brick down at once, if writes wait for it. */
const relapseMs = 600_000;
/** A sick disk takes this many times as long as its median peer, and at least `slowMsMin`. */
const slowFactor = 8;
const slowMsMin = { ssd: 100, hdd: 300 };
/** A brick must be well for this long. That doubles with each relapse, so it cannot flap. */
const wellMsFirst = 15_000;
const wellMsMax = 3_600_000;

/** The impairments for which a brick is kept down, and the refusal that it gets. */
const refusals: Partial<Record<Impairment, { code: string; why: string }>> = {
  hung: { code: "disk_hung", why: "its disk hangs" },
};

interface Verdict {
  readonly brick: BrickRecord;
  readonly impairment: Impairment | null;
}

/** One leader's verdicts on the bricks. Times are of its own clock. */
export class Impairments {
  readonly #tracker: BrickTracker;
  readonly #isDisconnected: (brick: BrickNumber) => boolean;
  /** The newest keepalives. The tracker lacks those that were refused. */
  readonly #reports = new Map<BrickNumber, Keepalive>();
  readonly #disconnectedSinceMs = new Map<BrickNumber, number>();
  readonly #wellSinceMs = new Map<BrickNumber, number>();
  /** How often each brick has recovered lately, and when it last did. */
  readonly #recoveries = new Map<BrickNumber, { count: number; atMs: number }>();
  /** When each disk was last seen to work after a hang. */
  readonly #hangEndedMs = new Map<BrickNumber, number>();
  #keptDown = new Map<BrickNumber, Impairment>();

  constructor(tracker: BrickTracker, isDisconnected: (brick: BrickNumber) => boolean) {
    this.#tracker = tracker;
    this.#isDisconnected = isDisconnected;
  }

  /** Takes the keepalive's evidence. Returns why it gets no lease; null if it may get one. */
  hear(state: ClusterState, from: BrickNumber, keepalive: Keepalive, nowMs: number) {
    const before = this.#reports.get(from);
    if (before !== undefined && before.boot > keepalive.boot) return null;
    this.#reports.set(from, keepalive);
    if (isHanging(before?.diskLatency) && !isHanging(keepalive.diskLatency)) {
      this.#hangEndedMs.set(from, nowMs);
    }
    if (!isReachable(state.bricks[from])) this.judge(state, nowMs);
    const impairment = this.#keptDown.get(from);
    if (impairment === undefined) return null;
    const { code, why } = refusals[impairment]!;
    return { code, message: `brick ${from} counts as down while ${why}` };
  }

  /** Decides which bricks are kept down. Returns the verdicts that differ from the state. */
  judge(state: ClusterState, nowMs: number): CommandOf<"setImpairment">[] {
    const bricks = Object.values(state.bricks).filter(({ status }) => status !== "removed");
    const up = bricks.filter(isReachable);
    const verdicts = bricks.map((brick): Verdict => {
      const isLost = isReachable(brick) && this.#hasLostConnection(brick.number, nowMs);
      return { brick, impairment: isLost ? "disconnected" : this.#judgeDisk(brick, up, nowMs) };
    });
    this.#chooseKeptDown(state, verdicts, nowMs);
    return verdicts.flatMap(({ brick, impairment }) => {
      const { number, boot, impairment: before = null } = brick;
      const isNews = isReachable(brick) && impairment !== before;
      return isNews ? { type: "setImpairment", number, boot, impairment } : [];
    });
  }

  #chooseKeptDown(state: ClusterState, verdicts: readonly Verdict[], nowMs: number): void {
    const isGrave = ({ impairment }: Verdict) => impairment !== null && impairment in refusals;
    const isOut = ({ brick }: Verdict) => !isReachable(brick) || this.#keptDown.has(brick.number);
    // The data of a brick that seems well may be needed then, so it does not wait out its time.
    const isAnotherDown = verdicts.some((it) => it.brick.status === "down" && !isGrave(it));
    const grave = verdicts.filter(isGrave);
    const keptDown = new Map<BrickNumber, Impairment>();
    for (const verdict of [...grave.filter(isOut), ...grave.filter((it) => !isOut(it))]) {
      const { brick, impairment } = verdict;
      const isDue = this.#isUseless(brick, nowMs) || (isOut(verdict) && !isAnotherDown);
      if (!isDue || isNeeded(state, brick.number, new Set(keptDown.keys()))) continue;
      keptDown.set(brick.number, impairment!);
    }
    this.#keptDown = keptDown;
  }

  /** Whether a brick with a grave verdict has to go down now. */
  #isUseless(brick: BrickRecord, nowMs: number): boolean {
    const latency = this.#latencyOf(brick);
    if (latency === undefined) return false;
    const isRelapse = nowMs - (this.#hangEndedMs.get(brick.number) ?? -Infinity) < relapseMs;
    return latency.pendingMs >= (isRelapse && !brick.isBypassed ? hungMs : downAfterMs);
  }

  /** A keepalive that comes after the connection has ended was relayed, so the brick runs. */
  #hasLostConnection(number: BrickNumber, nowMs: number): boolean {
    const forMs = heldFor(this.#disconnectedSinceMs, number, this.#isDisconnected(number), nowMs);
    const heardMs = this.#tracker.heard.get(number)?.heardMs;
    return forMs >= reconnectMs && heardMs !== undefined && heardMs <= nowMs - forMs;
  }

  #judgeDisk(brick: BrickRecord, up: readonly BrickRecord[], nowMs: number): Impairment | null {
    const { number, impairment = null, deviceClass, witness } = brick;
    // A restart ends the verdict.
    if ((this.#reports.get(number)?.boot ?? 0) > brick.boot && !isReachable(brick)) return null;
    const own = this.#latencyOf(brick);
    if (own === undefined) return impairment;
    const wasSick = hasSickDisk(brick);
    if (!wasSick) this.#wellSinceMs.delete(number);
    const floorMs = slowMsMin[deviceClass ?? "hdd"];
    if (!wasSick && own.bestMs < floorMs && own.pendingMs < hungMs) return null;
    const peers = up.filter((peer) => peer !== brick && !peer.spare && !peer.impairment);
    const alike = peers.filter((peer) => peer.deviceClass === deviceClass && !witness);
    const slowMs = Math.max(floorMs, this.#limitMs(alike, impairment === "slow"));
    const stalledMs = Math.max(hungMs, this.#limitMs(peers, impairment === "hung"));
    const isWell = wasSick && own.worstMs < Math.min(slowMs, stalledMs) / 2;
    const wellForMs = heldFor(this.#wellSinceMs, number, isWell, nowMs);
    if (own.pendingMs >= stalledMs) return "hung";
    if (own.bestMs >= slowMs && (impairment !== "hung" || own.worstMs < hungMs)) return "slow";
    return wasSick && !this.#hasRecovered(number, wellForMs, nowMs) ? impairment : null;
  }

  #hasRecovered(number: BrickNumber, wellForMs: number, nowMs: number): boolean {
    const last = this.#recoveries.get(number);
    // The recovery has been counted, and its command is still in flight.
    if (last !== undefined && nowMs - last.atMs <= wellForMs) return true;
    const count = last !== undefined && nowMs - last.atMs < 2 * wellMsMax ? last.count + 1 : 1;
    if (wellForMs < backoffMs(count, wellMsFirst, wellMsMax)) return false;
    this.#recoveries.set(number, { count, atMs: nowMs });
    return true;
  }

  /** The latency from which a disk is far slower than these. Without peers, a verdict stands. */
  #limitMs(peers: readonly BrickRecord[], hasVerdict: boolean): number {
    const worst = peers.flatMap((peer) => this.#latencyOf(peer)?.worstMs ?? []);
    if (worst.length === 0) return hasVerdict ? 0 : Infinity;
    return slowFactor * worst.sort((a, b) => a - b)[worst.length >> 1]!;
  }

  #latencyOf({ number, boot }: BrickRecord): DiskLatency | undefined {
    const report = this.#reports.get(number);
    return report?.boot === boot ? report.diskLatency : undefined;
  }
}

function isHanging(latency: DiskLatency | undefined): boolean {
  return latency !== undefined && latency.pendingMs >= hungMs;
}
