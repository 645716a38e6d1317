import { type ClusterState, isRemoved } from "../brick/cluster/cluster-state.ts";
import { takesWork } from "../brick/cluster/placement/bypass.ts";
import { classMovesDone } from "../brick/cluster/placement/class-moves.ts";
import { pauseFor } from "../brick/platform/pause.ts";
import type { Platform, TimerHandle } from "../brick/platform/platform.ts";
import { smallClusterBricksMax } from "../brick/rpc/relay.ts";
import type { BrickNumber } from "../brick/sizes.ts";
import { ClusterClock, dateSlackMs } from "./membership/cluster-clock.ts";
import { Impairments } from "./membership/impairments.ts";
import type { Keepalive, KeepaliveAnswer } from "./membership/keepalive.ts";
import {
  arrivalCommand,
  awaitsSurvivor,
  type BrickTracker,
  changedVolumes,
  completedVolumes,
  createTracker,
  damageCommands,
  downSettled,
  drainedBricks,
  findStableVolumes,
  garbageReports,
  hasLongBeenQuiescent,
  heardBricks,
  identityMismatch,
  type MembershipTiming,
  markChecks,
  markedShards,
  mayGrant,
  membershipCommands,
  mismatchCode,
  recordGrant,
  recordKeepalive,
  shardReports,
  shortageCommands,
  shouldCommitTime,
} from "./membership/membership.ts";
import type { Recoveries } from "./membership/recovery.ts";
import { planGc } from "./planning/gc-planner.ts";
import { MountLeases } from "./planning/mount-leases.ts";
import { type PlannedChange, planViews } from "./planning/view-planner.ts";
import { planVoters, voterCommands } from "./planning/voters.ts";
import type { RaftPort } from "./raft/raft-port.ts";
import { SnapshotKeeper, type TakeSnapshot } from "./snapshots.ts";
import { survivesStops } from "./state/bricks/condition-commands.ts";
import { areWritesHeldUp } from "./state/bricks/free-space.ts";
import { bricksToRebalance, rebalancedBricks } from "./state/bricks/growth.ts";
import type { CommandResult } from "./state/command-result.ts";
import type { Command, CommandOf } from "./state/commands.ts";
import { previewCommand } from "./state/committed-entry.ts";
import { restartsDue } from "./state/shards/loss-commands.ts";
import { flatteningsDue } from "./state/snapshots/flatten-commands.ts";
import { destructionsDue } from "./state/volumes/deletion-commands.ts";

const checkEveryMs = 100;
/** The planner runs at least this often, because some steps become due by time alone. */
const reviewEveryMs = 1000;
/** The most shard views changed in one planning round. The rest follow in the next. */
const changesMax = 64;
/** The most keepalives queued for one Raft quorum check. Excess ones are dropped; bricks retry. */
const pendingMax = 4096;
/** In a large cluster, keepalives gather for this long between two quorum checks. */
const gatherMs = 25;
/** A leader that stops or is impaired tries to hand over this often. Each try halts commands. */
const transferEveryMs = 5000;
/** A witness leads for this long before it hands over, so that a failover is finished first. */
const witnessLeadsMs = 10_000;
/** A chunk's new brick reports it at once. Its old one reports the space within this time. */
const freedSpaceShowsMs = 3000;

interface LeaderDeps {
  platform: Platform;
  /** This brick's number, and its boot number, which increases at each start. */
  self: { readonly brick: BrickNumber; readonly boot: number };
  timing: MembershipTiming;
  raft(): RaftPort;
  state(): ClusterState;
  decide(command: Command): Promise<CommandResult>;
  recoveries: Recoveries;
  /** See `Network.isDisconnected`. */
  isDisconnected(brick: BrickNumber): boolean;
  /** See `LinkWatch.examine`. */
  examineLink(brick: BrickNumber, sinceMs: number): boolean;
  takeSnapshot: TakeSnapshot;
  /** The command that creates the first state of a new cluster. */
  foundingCommand(): Command;
}

interface Review {
  readonly state: ClusterState | null;
  readonly reportsVersion: number;
  /** The bricks with a recent keepalive. */
  readonly heard: string;
  readonly atMs: number;
}

interface PendingKeepalive {
  from: BrickNumber;
  keepalive: Keepalive;
  answer(answer: KeepaliveAnswer): void;
}

/** One term as the Raft leader: grants leases, marks bricks up and down, and changes views. */
export class Leadership {
  readonly #deps: LeaderDeps;
  readonly #tracker: BrickTracker;
  readonly #impairments: Impairments;
  /** True while verdicts are in flight. Where all disks are slow, that takes long. */
  #isJudging = false;
  readonly #snapshots: SnapshotKeeper;
  readonly #mounts = new MountLeases();
  /** Null until this leader has applied all earlier commits. */
  #clusterTime: ClusterClock | null = null;
  #pending: PendingKeepalive[] = [];
  #answering = false;
  /** Bricks for which a command to record a restart, or to mark them up, is in flight. */
  readonly #admitting = new Set<BrickNumber>();
  #planning = false;
  #planAgain = false;
  #changingVoters = false;
  /** The inputs of the last planning round, kept to detect changes. */
  #reviewed: Review = { state: null, reportsVersion: 0, heard: "", atMs: 0 };
  /** True if the last plan had steps, which may have failed and need a retry. */
  #unfinished = false;
  /** By shard: the view whose primary is being asked to stop serving, for a handover. */
  #releases = new Map<number, { view: number; primary: BrickNumber }>();
  #timer: TimerHandle | null = null;
  /** The cluster time since which space has been short while deleted volumes exist; or null. */
  #shortSinceMs: number | null = null;
  /** Since when the rebalancing of some brick has been due to end, or null. */
  #rebalancedSinceMs: number | null = null;
  /** When this leader last tried to hand over. */
  #transferredMs = Number.NEGATIVE_INFINITY;
  /** Each try goes to the next voter, since the last one may be out of reach. */
  #transferCount = 0;
  #ended = false;

  constructor(deps: LeaderDeps) {
    this.#deps = deps;
    this.#tracker = createTracker(deps.timing, deps.platform.clock.nowMs(), deps.self);
    this.#impairments = new Impairments(this.#tracker, deps);
    this.#snapshots = new SnapshotKeeper({
      platform: deps.platform,
      state: () => deps.state(),
      timeMs: () => this.timeMs(),
      dateMs: () => this.dateMs(),
      changed: () => changedVolumes(this.#tracker, deps.state()),
      decide: (command) => this.#propose(command),
      takeSnapshot: deps.takeSnapshot,
    });
  }

  async begin(): Promise<void> {
    // Decide nothing before everything committed under earlier leaders has been applied.
    while (!(await this.#deps.raft().readBarrier()).ok) {
      if (this.#ended) return;
      await pauseFor(this.#deps.platform.clock, checkEveryMs);
    }
    if (this.#ended) return;
    if (this.#deps.state().version === 0) await this.#deps.decide(this.#deps.foundingCommand());
    await this.#removeExpelled();
    if (this.#ended) return;
    const { self, raft, state } = this.#deps;
    const { clusterTimeMs: atMs, wallTimeMs: dateMs, bricks } = state();
    const begun = { atMs, dateMs, nowMs: this.#nowMs(), isAlone: Object.keys(bricks).length === 1 };
    this.#clusterTime = new ClusterClock(self.brick, () => raft().members().voters, begun);
    // Commit one command, so that the state records the new leader even if nothing else changes.
    void this.#deps.decide({ type: "advanceTime", toMs: this.timeMs() });
    this.#checkBricks();
  }

  /** Removes the bricks that `endisk force-quorum` expelled. Runs before any lease is granted. */
  async #removeExpelled(): Promise<void> {
    const { raft, state, decide, platform } = this.#deps;
    const command = {
      type: "expelBricks",
      bricks: raft().members().expelled ?? [],
    } as const;
    while (!this.#ended && command.bricks.some((brick) => !isRemoved(state(), brick))) {
      if (!(await decide(command)).ok) await pauseFor(platform.clock, checkEveryMs);
    }
  }

  end(): void {
    this.#ended = true;
    this.#timer?.cancel();
    for (const { answer } of this.#pending) answer({ type: "elsewhere", leader: 0, at: null });
    this.#pending = [];
  }

  /** The current cluster time, by the clocks of this leader and the voters; 0 while unknown. */
  timeMs(): number {
    if (this.#clusterTime === null || this.#ended) return 0;
    return this.#clusterTime.timeMs(this.#nowMs());
  }

  /** The cluster's date, by the clocks of all bricks; null while unknown. */
  dateMs(): number | null {
    const nowMs = this.#nowMs();
    if (!this.#clusterTime?.isDateKnown(nowMs)) return null;
    return this.#clusterTime.dateMs(nowMs, this.#deps.platform.clock.wallMs());
  }

  #nowMs(): number {
    return this.#deps.platform.clock.nowMs();
  }

  /** Schedules planning, after a change of the state or a new report. */
  wake(): void {
    if (this.#ended || this.#clusterTime === null) return;
    this.#planAgain = true;
    if (this.#planning) return;
    this.#planning = true;
    this.#deps.platform.clock.soon(() => {
      void this.#plan().finally(() => {
        this.#planning = false;
      });
    });
  }

  async keepalive(
    from: BrickNumber,
    keepalive: Keepalive,
    answer: (answer: KeepaliveAnswer) => void,
  ): Promise<void> {
    if (this.#ended || this.#clusterTime === null)
      return answer({ type: "elsewhere", leader: 0, at: null });
    const mismatch = identityMismatch(this.#deps.state(), from, keepalive);
    if (mismatch !== null) {
      return answer(refusal(mismatchCode(this.#deps.state(), from, keepalive), mismatch));
    }
    const { wallMs = this.#deps.platform.clock.wallMs() } = keepalive;
    this.#clusterTime.noteDate(from, wallMs, this.#nowMs());
    const keptDown = this.#impairments.hear(this.#deps.state(), from, keepalive, this.#nowMs());
    if (keptDown !== null) return answer(refusal(keptDown.code, keptDown.message));
    const { reportsVersion } = this.#tracker;
    if (!recordKeepalive(this.#tracker, from, keepalive, this.#nowMs())) return;
    this.#clusterTime.noteReading(from, keepalive, this.#nowMs());
    for (const command of shortageCommands(this.#tracker, this.#deps.state(), from)) {
      this.#propose(command);
    }
    const arrival = arrivalCommand(this.#tracker, this.#deps.state(), from, keepalive);
    if (arrival !== null) {
      const fault = await this.#admitBrick(from, arrival);
      if (fault !== null) return answer(fault);
    } else if (this.#tracker.reportsVersion !== reportsVersion) this.wake();
    if (this.#pending.length >= pendingMax) return;
    this.#pending.push({ from, keepalive, answer });
    this.#answerPending();
  }

  async #admitBrick(from: BrickNumber, command: Command): Promise<KeepaliveAnswer | null> {
    const nowMs = this.#nowMs();
    const starts = command.type === "announceBrick";
    if (starts && awaitsSurvivor(this.#tracker, this.#deps.state(), nowMs)) {
      return refusal("coming_up", "bricks that ran before are to be heard first");
    }
    if (this.#tracker.goingDown.has(from) || this.#admitting.has(from)) {
      return refusal("coming_up", "the brick's return is being noted");
    }
    const preview = previewCommand(this.#deps.state(), command);
    if (!preview.ok) return refusal(preview.fault.code, preview.fault.message);
    this.#admitting.add(from);
    const result = await this.#deps.decide(command);
    this.#admitting.delete(from);
    return result.ok ? null : refusal(result.fault.code, result.fault.message);
  }

  /** Answers all pending keepalives, after a Raft quorum confirms that this brick still leads. */
  #answerPending(): void {
    if (this.#answering) return;
    this.#answering = true;
    this.#deps.platform.clock.soon(() => void this.#answerInBatches());
  }

  async #answerInBatches(): Promise<void> {
    while (this.#pending.length > 0 && !this.#ended) {
      const pending = this.#pending;
      this.#pending = [];
      const { ok } = await this.#deps.raft().readBarrier();
      const dateMs = this.dateMs();
      for (const { from, keepalive, answer } of pending) {
        const lease = this.#leaseFor(from, keepalive, ok && !this.#ended);
        answer(lease.type === "lease" && dateMs !== null ? { ...lease, dateMs } : lease);
      }
      const isLarge = this.#tracker.heard.size > smallClusterBricksMax;
      if (isLarge) await pauseFor(this.#deps.platform.clock, gatherMs);
    }
    this.#answering = false;
  }

  #leaseFor(from: BrickNumber, keepalive: Keepalive, confirmed: boolean): KeepaliveAnswer {
    if (!confirmed) return { type: "elsewhere", leader: 0, at: null };
    const state = this.#deps.state();
    const { boot, sentMs } = keepalive;
    if (!mayGrant(this.#tracker, state, from, boot)) {
      return refusal("coming_up", "the brick is not up under this boot");
    }
    recordGrant(this.#tracker, from, this.#nowMs());
    const release = [...this.#releases]
      .filter(([, { primary }]) => primary === from)
      .map(([shard, { view }]) => ({ shard, view }));
    const { leaseMs } = this.#deps.timing;
    return { type: "lease", sentMs, boot, leaseMs, stateVersion: state.version, release };
  }

  #checkBricks(): void {
    if (this.#ended) return;
    const { platform } = this.#deps;
    this.#timer = platform.clock.after(checkEveryMs, () => this.#checkBricks());
    const state = this.#deps.state();
    const commands = membershipCommands(
      this.#tracker,
      state,
      this.timeMs(),
      platform.clock.nowMs(),
    );
    void this.#judgeBricks(state);
    for (const command of commands) {
      if (command.type !== "brickDown") this.#propose(command);
      else if (this.#impairments.mayMarkDown(command.number)) void this.#markDown(command);
      else downSettled(this.#tracker, command.number);
    }
    if (this.#isReviewDue(state)) this.#review(state);
    void this.#changeVoters();
    this.#handOver(state);
    if (this.#impairments.mustLeaderResign) this.#deps.raft().resign();
  }

  async #judgeBricks(state: ClusterState): Promise<void> {
    const commands = this.#impairments.judge(state, this.#nowMs());
    if (this.#isJudging) return;
    this.#isJudging = true;
    await Promise.all(commands.map((command) => this.#decideIfValid(command)));
    this.#isJudging = false;
  }

  /** Passes the lead on if this brick stops, is impaired, or is a witness, which may be small. */
  #handOver(state: ClusterState): void {
    const { self, raft } = this.#deps;
    const [own, nowMs] = [state.bricks[self.brick], this.#nowMs()];
    if (own?.boot !== self.boot) return;
    const isLeaving = own.isStopping ? survivesStops(state) : this.#impairments.isLeaderUnfit;
    const isDue = isLeaving
      ? nowMs - this.#transferredMs >= transferEveryMs
      : own.witness &&
        nowMs - Math.max(this.#tracker.sinceMs, this.#transferredMs) >= witnessLeadsMs;
    if (!isDue) return;
    const heard = heardBricks(this.#tracker, state, nowMs);
    const others = raft()
      .members()
      .voters.filter((voter) => voter !== self.brick && heard.has(voter))
      .map((voter) => state.bricks[voter]!);
    // A leader with bad links may reach only the witness, which passes the lead on later.
    const isUnfit = isLeaving && !own.isStopping;
    const standIns = others.filter((it) => isUnfit && it.witness && !it.impairment);
    const targets = [...others.filter(takesWork), ...standIns];
    const to = targets[this.#transferCount % targets.length]?.number;
    if (to === undefined) return;
    this.#transferredMs = nowMs;
    this.#transferCount += 1;
    raft().transferLeadership(to);
  }

  /** Whether to plan again: an input has changed, or `reviewEveryMs` has passed. */
  #isReviewDue(state: ClusterState): boolean {
    const { platform } = this.#deps;
    const nowMs = platform.clock.nowMs();
    const heard = [...heardBricks(this.#tracker, state, nowMs)].join();
    const { reportsVersion } = this.#tracker;
    const last = this.#reviewed;
    const same =
      last.state === state && last.reportsVersion === reportsVersion && last.heard === heard;
    if (same && !this.#unfinished && nowMs - last.atMs < reviewEveryMs) return false;
    this.#reviewed = { state, reportsVersion, heard, atMs: nowMs };
    return true;
  }

  #destroyDeleted(state: ClusterState): void {
    const nowMs = this.timeMs();
    const isShort = Object.keys(state.deleted).length > 0 && areWritesHeldUp(state);
    this.#shortSinceMs = isShort ? (this.#shortSinceMs ?? nowMs) : null;
    for (const command of destructionsDue(state, nowMs, this.#shortSinceMs ?? nowMs)) {
      this.#propose(command);
    }
    for (const command of this.#mounts.deletionsDue(state, this.#nowMs())) this.#propose(command);
  }

  /** A full cluster refuses writes once rebalancing ends, so what it freed must show first. */
  #endRebalancing(state: ClusterState): void {
    const [bricks, nowMs] = [rebalancedBricks(state), this.#nowMs()];
    this.#rebalancedSinceMs = bricks.length > 0 ? (this.#rebalancedSinceMs ?? nowMs) : null;
    const isShown = nowMs - (this.#rebalancedSinceMs ?? nowMs) >= freedSpaceShowsMs;
    if (!isShown && Object.values(state.bricks).some(({ full }) => full)) return;
    for (const { number } of bricks) this.#propose({ type: "endRebalance", number });
  }

  #review(state: ClusterState): void {
    for (const command of damageCommands(this.#tracker, state)) this.#propose(command);
    for (const { number } of bricksToRebalance(state)) {
      this.#propose({ type: "beginRebalance", number });
    }
    this.#endRebalancing(state);
    for (const number of drainedBricks(this.#tracker, state, this.#nowMs())) {
      this.#propose({ type: "dataMoved", number });
    }
    for (const { uuid, copies } of completedVolumes(this.#tracker, state, this.#nowMs())) {
      this.#propose({ type: "copiesMade", uuid, copies });
    }
    const upTo = classMovesDone(state);
    if (upTo !== null) this.#propose({ type: "endClassMoves", upTo });
    this.#destroyDeleted(state);
    for (const command of restartsDue(state)) this.#propose(command);
    for (const command of flatteningsDue(state)) this.#propose(command);
    this.#snapshots.review();
    const gc = planGc(state, {
      nowMs: this.timeMs(),
      timing: this.#deps.timing,
      marked: markedShards(this.#tracker, state),
      checks: markChecks(this.#tracker, state),
      garbage: garbageReports(this.#tracker, state),
    });
    if (gc !== null) this.#propose(gc);
    const toMs = this.timeMs();
    // A leader stamps its first commands with its own date, which may have been ahead.
    const isAhead = state.wallTimeMs > (this.dateMs() ?? Infinity) + dateSlackMs;
    if (isAhead || shouldCommitTime(state, toMs)) this.#propose({ type: "advanceTime", toMs });
    this.wake();
  }

  /**
   * Marks a brick down. It gets no lease until the command's outcome is certain, because a Raft
   * entry still in flight could mark it down right after a grant.
   */
  async #markDown(command: CommandOf<"brickDown">): Promise<void> {
    while (!this.#ended) {
      const result = await this.#deps.decide(command);
      if (result.ok || result.fault.code !== "unavailable") break;
      await pauseFor(this.#deps.platform.clock, checkEveryMs);
    }
    downSettled(this.#tracker, command.number);
  }

  async #plan(): Promise<void> {
    while (this.#planAgain && !this.#ended) {
      this.#planAgain = false;
      const state = this.#deps.state();
      const changes = planViews(state, {
        nowMs: this.timeMs(),
        transferAfterMs: this.#deps.timing.transferAfterMs,
        heard: heardBricks(this.#tracker, state, this.#nowMs()),
        reports: shardReports(this.#tracker, state),
        stableVolumes: findStableVolumes(this.#tracker, state, this.#nowMs()),
        quiescent: hasLongBeenQuiescent(this.#tracker, state, this.#nowMs()),
      });
      this.#unfinished = changes.length > 0;
      this.#releases = new Map();
      const steps: Promise<boolean>[] = [];
      for (const change of changes) {
        if (steps.length < changesMax) steps.push(this.#carryOut(change));
      }
      const done = await Promise.all(steps);
      if (done.includes(true)) this.#planAgain = true;
    }
  }

  /** Carries out one planned change, and returns whether the cluster state has changed. */
  async #carryOut(change: PlannedChange): Promise<boolean> {
    if (change.type === "release") {
      this.#releases.set(change.shard, { view: change.view, primary: change.primary });
      return false;
    }
    if (change.type === "recover") {
      this.#deps.recoveries.begin(change.shard, change.view, change.bricks);
      return false;
    }
    return this.#decideIfValid(change);
  }

  /** Does not wait for the outcome: a command that fails is planned again while it is due. */
  #propose(command: Command): void {
    void this.#decideIfValid(command);
  }

  /** Proposes the command only if a dry run succeeds, to keep refused ones out of the Raft log. */
  async #decideIfValid(command: Command): Promise<boolean> {
    if (!previewCommand(this.#deps.state(), command).ok) return false;
    return (await this.#deps.decide(command)).ok;
  }

  async #changeVoters(): Promise<void> {
    if (this.#changingVoters) return;
    this.#changingVoters = true;
    const raft = this.#deps.raft();
    const state = this.#deps.state();
    const drained = drainedBricks(this.#tracker, state, this.#nowMs());
    const change = planVoters(state, raft.members(), drained);
    if (change?.type === "demote" && change.brick === this.#deps.self.brick) {
      // A transfer halts commands, and one to a brick that is down would be repeated for ever.
      const heard = heardBricks(this.#tracker, state, this.#nowMs());
      const to = raft.members().voters.find((voter) => voter !== change.brick && heard.has(voter));
      if (to !== undefined) raft.transferLeadership(to);
    } else if (change !== null) await raft.change(change);
    for (const command of voterCommands(this.#deps.state(), raft.members())) {
      if (!this.#ended) await this.#decideIfValid(command);
    }
    this.#changingVoters = false;
  }
}

function refusal(code: string, message: string): KeepaliveAnswer {
  return { type: "refused", code, message };
}
