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
import { type BrickTracker, heldFor } from "./membership.ts";

/**
 * A lease shows only that a process runs, and takes two seconds to expire. Writes need not wait
 * that long for a brick whose connection has ended, nor for ever for one whose disk is sick. The
 * Raft leader finds these bricks here, and placement/bypass.ts decides which are left out.
 *
 * Silence alone is no impairment, because a busy machine is silent too. A disk is judged beside
 * its peers: when all are slow, leaving one out would only load the others.
 */

/** Enough for a brick that runs to connect again. */
const reconnectMs = 200;
const hungMs = 3000;
/** After this time a hung brick is marked down, because all other work skips only such bricks. */
const downAfterMs = 10_000;
/** A sick disk takes this many times as long as its median peer, and at least `slowMsMin`. */
const slowFactor = 8;
const slowMsMin = { ssd: 100, hdd: 300 };
/** A disk must be well for this long. That doubles with each relapse, so it cannot flap. */
const wellMsFirst = 15_000;
const wellMsMax = 3_600_000;

/** One leader's verdicts on the bricks. Times are of its own clock. */
export class Impairments {
  readonly #tracker: BrickTracker;
  readonly #isDisconnected: (brick: BrickNumber) => boolean;
  readonly #disconnectedSinceMs = new Map<BrickNumber, number>();
  readonly #wellSinceMs = new Map<BrickNumber, number>();
  /** How often each disk has recovered lately, and when it last did. */
  readonly #recoveries = new Map<BrickNumber, { count: number; atMs: number }>();

  constructor(tracker: BrickTracker, isDisconnected: (brick: BrickNumber) => boolean) {
    this.#tracker = tracker;
    this.#isDisconnected = isDisconnected;
  }

  /** The verdicts that differ from the cluster state. */
  commands(state: ClusterState, nowMs: number): CommandOf<"setImpairment">[] {
    const up = Object.values(state.bricks).filter(isReachable);
    return up.flatMap((brick) => {
      const { number, boot, impairment: before = null } = brick;
      const isLost = this.#hasLostConnection(number, nowMs);
      const impairment = isLost ? "disconnected" : this.#judgeDisk(brick, up, nowMs);
      return impairment === before ? [] : { type: "setImpairment", number, boot, impairment };
    });
  }

  /** A keepalive that comes after the connection has ended was relayed, so the brick runs. */
  #hasLostConnection(number: BrickNumber, nowMs: number): boolean {
    const forMs = heldFor(this.#disconnectedSinceMs, number, this.#isDisconnected(number), nowMs);
    const heardMs = this.#tracker.heard.get(number)?.heardMs;
    return forMs >= reconnectMs && heardMs !== undefined && heardMs <= nowMs - forMs;
  }

  #judgeDisk(brick: BrickRecord, up: readonly BrickRecord[], nowMs: number): Impairment | null {
    const { number, impairment = null, deviceClass, witness } = brick;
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
    const heard = this.#tracker.heard.get(number);
    return heard?.boot === boot ? heard.keepalive.diskLatency : undefined;
  }
}

/** Whether the leader ignores the brick's keepalives, so that it goes down and stays so. */
export function isKeptDown(brick: BrickRecord, latency: DiskLatency | undefined): boolean {
  if (brick.impairment !== "hung" || latency === undefined) return false;
  if (!isReachable(brick)) return latency.worstMs >= downAfterMs;
  return brick.isBypassed === true && latency.pendingMs >= downAfterMs;
}
