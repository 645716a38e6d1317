import type { Impairment } from "../../brick/cluster/brick-reports.ts";
import {
  type BrickRecord,
  type ClusterState,
  isReachable,
} from "../../brick/cluster/cluster-state.ts";
import { hasBadLinks, hasSickDisk } from "../../brick/cluster/placement/bypass.ts";
import type { DiskLatency } from "../../brick/metrics/disk-probe.ts";
import { backoffMs } from "../../brick/platform/pause.ts";
import type { LinkFault } from "../../brick/rpc/paths.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { CommandOf } from "../state/commands.ts";
import type { Keepalive } from "./keepalive.ts";
import { blameForLinks } from "./link-blame.ts";
import { type BrickTracker, heldFor } from "./membership.ts";
import { isNeeded, isVoteNeeded } from "./needed-bricks.ts";

/**
 * A lease shows only that a process runs, and takes two seconds to expire. Writes need not wait
 * that long for a brick whose connection has ended, nor for ever for one whose disk or network is
 * sick. The Raft leader finds them here, and placement/bypass.ts chooses those to leave out.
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
/** Longer than a stalled connection lasts. */
const reportKeptMs = 8000;
/** The link to a brick is examined once its keepalives have been missing for this long. */
const silentMs = 1000;
/** If no probe passes for so long then, the leader hands over, and at last marks the brick down. */
const handOverAfterMs = 2500;
const doubtMsMax = 6000;
/** A leader so new does not hand over for that. All links may be bad, and somebody must decide. */
const newLeaderMs = 10_000;
/** A leader that is blamed for its links has this long for one try to hand over. */
const resignAfterMs = 1500;

/** The impairments for which a brick is kept down, and the refusal that it gets. */
const refusals: Partial<Record<Impairment, { code: string; why: string }>> = {
  hung: { code: "disk_hung", why: "its disk hangs" },
  mtu: { code: "network_faulty", why: "its network loses large packets: check the MTU" },
  lossy: { code: "network_faulty", why: "its network loses many packets" },
};

interface LinkHints {
  isDisconnected(brick: BrickNumber): boolean;
  examineLink(brick: BrickNumber, sinceMs: number): boolean;
}

interface Verdict {
  readonly brick: BrickRecord;
  readonly impairment: Impairment | null;
  /** The brick cannot do its job now. */
  readonly isUseless: boolean;
}

/** One leader's verdicts on the bricks. Times are of its own clock. */
export class Impairments {
  /** The leader is impaired itself, or its own links may be why it does not hear a brick. */
  isLeaderUnfit = false;
  /**
   * The leader's links are bad, and the other voters can elect another. A handover may never
   * succeed, because the successor must first catch up over those links.
   */
  mustLeaderResign = false;
  readonly #replaceableSinceMs = new Map<BrickNumber, number>();
  readonly #tracker: BrickTracker;
  readonly #hints: LinkHints;
  /** The newest keepalives. The tracker lacks those that were refused. */
  readonly #reports = new Map<BrickNumber, Keepalive & { readonly heardMs: number }>();
  readonly #disconnectedSinceMs = new Map<BrickNumber, number>();
  readonly #wellSinceMs = new Map<BrickNumber, number>();
  /** How often each brick has recovered lately, and when it last did. */
  readonly #recoveries = new Map<BrickNumber, { count: number; atMs: number }>();
  /** When each disk was last seen to work after a hang. */
  readonly #hangEndedMs = new Map<BrickNumber, number>();
  #keptDown = new Map<BrickNumber, Impairment>();
  /** How long each brick has been silent, of those for which the leader's links may be at fault. */
  readonly #doubtedMs = new Map<BrickNumber, number>();

  constructor(tracker: BrickTracker, hints: LinkHints) {
    this.#tracker = tracker;
    this.#hints = hints;
  }

  /** Takes the keepalive's evidence. Returns why it gets no lease; null if it may get one. */
  hear(state: ClusterState, from: BrickNumber, keepalive: Keepalive, nowMs: number) {
    const before = this.#reports.get(from);
    if (before !== undefined && before.boot > keepalive.boot) return null;
    this.#reports.set(from, { ...keepalive, heardMs: nowMs });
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
    const blamed = this.#blame(state, nowMs);
    const verdicts = bricks.map((brick) =>
      this.#judgeOne(brick, blamed.get(brick.number), up, nowMs),
    );
    this.#chooseKeptDown(state, verdicts);
    this.#examineSilent(up, nowMs);
    const { self, sinceMs } = this.#tracker;
    const isCutOff = Math.max(0, ...this.#doubtedMs.values()) >= handOverAfterMs;
    this.isLeaderUnfit =
      verdicts.some(({ brick, impairment }) => brick.number === self.brick && impairment) ||
      (isCutOff && nowMs - sinceMs >= newLeaderMs);
    const isReplaceable =
      blamed.has(self.brick) && !isVoteNeeded(state, self.brick, new Set(blamed.keys()));
    this.mustLeaderResign =
      heldFor(this.#replaceableSinceMs, self.brick, isReplaceable, nowMs) >= resignAfterMs;
    return verdicts.flatMap(({ brick, impairment }) => {
      const { number, boot, impairment: before = null } = brick;
      const isNews = impairment !== before && (isReachable(brick) || blamed.has(number));
      return isNews ? { type: "setImpairment", number, boot, impairment } : [];
    });
  }

  /** A leader with bad links would mark the sound bricks down, and keep the last replicas. */
  mayMarkDown(number: BrickNumber): boolean {
    return (this.#doubtedMs.get(number) ?? Infinity) >= doubtMsMax;
  }

  #examineSilent(up: readonly BrickRecord[], nowMs: number): void {
    const { self, heard, missesCountFromMs } = this.#tracker;
    this.#doubtedMs.clear();
    for (const { number } of up) {
      const sinceMs = Math.max(heard.get(number)?.heardMs ?? 0, missesCountFromMs);
      if (nowMs - sinceMs < silentMs || number === self.brick || this.#keptDown.has(number))
        continue;
      if (!this.#hints.examineLink(number, sinceMs)) this.#doubtedMs.set(number, nowMs - sinceMs);
    }
  }

  #blame(state: ClusterState, nowMs: number): Map<BrickNumber, LinkFault> {
    const reports = [...this.#reports].flatMap(([number, { health, heardMs }]) =>
      health.badLinks && nowMs - heardMs < reportKeptMs ? [[number, health.badLinks] as const] : [],
    );
    return blameForLinks(state, new Map(reports));
  }

  #judgeOne(
    brick: BrickRecord,
    fault: LinkFault | undefined,
    up: readonly BrickRecord[],
    nowMs: number,
  ): Verdict {
    const { number, impairment: before = null } = brick;
    const verdict = (impairment: Impairment | null, isUseless = false) => ({
      brick,
      impairment,
      isUseless,
    });
    if (fault !== undefined) {
      this.#wellSinceMs.delete(number);
      return verdict(fault, true);
    }
    const report = this.#reports.get(number);
    // A restart ends the wait.
    if (!isReachable(brick) && (report?.boot ?? 0) > brick.boot) return verdict(null);
    if (hasBadLinks(brick)) {
      const isWell = report !== undefined && nowMs - report.heardMs < reportKeptMs;
      const wellForMs = heldFor(this.#wellSinceMs, number, isWell, nowMs);
      return verdict(this.#hasRecovered(number, wellForMs, nowMs) ? null : before);
    }
    if (isReachable(brick) && this.#hasLostConnection(number, nowMs))
      return verdict("disconnected");
    return verdict(this.#judgeDisk(brick, up, nowMs), this.#hangsTooLong(brick, nowMs));
  }

  #chooseKeptDown(state: ClusterState, verdicts: readonly Verdict[]): void {
    const isGrave = ({ impairment }: Verdict) => impairment !== null && impairment in refusals;
    const isOut = ({ brick }: Verdict) => !isReachable(brick) || this.#keptDown.has(brick.number);
    const grave = verdicts.filter(isGrave);
    // A brick that seems well does not wait out its time if it may have the last copy of data.
    const failsAnother = verdicts.some((it) =>
      isGrave(it) ? it.isUseless : it.brick.status === "down",
    );
    const mayWait = ({ brick }: Verdict) =>
      !failsAnother &&
      ![...this.#reports.values()].some(({ lastHolders }) => lastHolders?.includes(brick.number));
    const keptDown = new Map<BrickNumber, Impairment>();
    for (const verdict of [...grave.filter(isOut), ...grave.filter((it) => !isOut(it))]) {
      const { brick, impairment, isUseless } = verdict;
      const isDue = isUseless || (isOut(verdict) && mayWait(verdict));
      if (!isDue || isNeeded(state, brick.number, new Set(keptDown.keys()))) continue;
      keptDown.set(brick.number, impairment!);
    }
    this.#keptDown = keptDown;
  }

  #hangsTooLong(brick: BrickRecord, nowMs: number): boolean {
    const latency = this.#latencyOf(brick);
    if (latency === undefined) return false;
    const isRelapse = nowMs - (this.#hangEndedMs.get(brick.number) ?? -Infinity) < relapseMs;
    return latency.pendingMs >= (isRelapse && !brick.isBypassed ? hungMs : downAfterMs);
  }

  /** A keepalive that comes after the connection has ended was relayed, so the brick runs. */
  #hasLostConnection(number: BrickNumber, nowMs: number): boolean {
    const forMs = heldFor(
      this.#disconnectedSinceMs,
      number,
      this.#hints.isDisconnected(number),
      nowMs,
    );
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
    const report = this.#reports.get(number);
    return report?.boot === boot ? report.diskLatency : undefined;
  }
}

function isHanging(latency: DiskLatency | undefined): boolean {
  return latency !== undefined && latency.pendingMs >= hungMs;
}
