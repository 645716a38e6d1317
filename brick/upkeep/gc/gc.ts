import { encodeChunkHasReply } from "../../chunk/chunk-messages.ts";
import { decodeChunkMark } from "../../chunk/mark-messages.ts";
import { type ClusterState, isReachable, type SpacePressure } from "../../cluster/cluster-state.ts";
import { slackOf, splitSlackMax } from "../../cluster/slack.ts";
import { type GarbageBytes, garbageShares } from "../../cluster/space-pressure.ts";
import type { Host, TimerHandle } from "../../host/host.ts";
import type { MapService } from "../../map/map-service.ts";
import type { Calls } from "../../rpc/calls.ts";
import { messageType } from "../../rpc/message-types.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { GarbageEstimate } from "../../store/space/space-gauge.ts";
import type { Store } from "../../store/store.ts";
import { EpochDemand, epochsToWait } from "./epoch-demand.ts";
import { GarbageLedger, type GarbageTotals } from "./garbage-ledger.ts";
import { type GcOptions, gcOptionsDefault } from "./gc-options.ts";
import { isSomeBrickAway } from "./mark-page.ts";
import { type MarkCounters, MarkWalk } from "./mark-walk.ts";
import { type PastCount, PastSpaceWalk } from "./past-space-walk.ts";
import { releaseBetween } from "./released-data.ts";
import { StallWatch } from "./stall-watch.ts";
import { Sweeper } from "./sweep.ts";
import { VisibleSpace } from "./visible-space.ts";

/**
 * While there is nothing to mark or sweep, this is the pause: when space is wanted, and at ease.
 */
const urgentIdleMs = 100;
const idleMs = 1000;
/** From this urgency on, epochs follow one another at once. */
const shortUrgency = 1 / 2;
/**
 * Writes wait at most this long for a full brick to look for garbage. Initiators give a command up
 * after some minutes, and an answer of "no space" tells them more.
 */
const reclaimingMsMax = 60_000;

interface GcDeps {
  readonly host: Host;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly map: MapService;
  readonly store: Store;
  state(): ClusterState;
  /** Sends a keepalive now: it has something that the leader waits for. */
  nudge(): void;
  /** The map names this chunk, and no brick has it. */
  suspect(key: Buffer): void;
  /** Hidden bytes in all copies, as counted in the shards led here. */
  hiddenBytes(): number;
  /** Whether that count covers all those shards. */
  isHiddenCounted(): boolean;
  readonly options?: Partial<GcOptions>;
}

/**
 * One brick's part in garbage collection (docs/garbage.md). It marks the chunks that the shards led
 * here refer to, on the bricks that hold them. It keeps its own chunks that others mark, sweeps the
 * rest, and cleans the segments of its log.
 */
export class Gc {
  readonly #deps: GcDeps;
  readonly #options: GcOptions;
  readonly #marks: MarkWalk;
  readonly #sweeper: Sweeper;
  readonly #demand: EpochDemand;
  readonly #pastSpace: PastSpaceWalk;
  readonly #visibleSpace: VisibleSpace;
  readonly #ledger = new GarbageLedger();
  readonly #stall = new StallWatch();
  #seen: ClusterState | null = null;
  #wasFull = false;
  /** Until this epoch is swept, or this time has come, there may be uncounted garbage. */
  #reclaiming = { epoch: 0, untilMs: 0 };
  #closed = false;
  /** Steps that may still use the store. */
  readonly #running = new Set<Promise<unknown>>();
  /** When each kind of work goes on. */
  readonly #timers = new Map<() => Promise<number>, TimerHandle>();

  constructor(deps: GcDeps) {
    this.#deps = deps;
    this.#options = { ...gcOptionsDefault, ...deps.options };
    const shared = {
      ...deps,
      options: this.#options,
      replicas: () => deps.map.replicas(),
      isClosed: () => this.#closed,
      urgency: () => this.#urgency(),
    };
    this.#marks = new MarkWalk(shared);
    this.#sweeper = new Sweeper(shared);
    this.#demand = new EpochDemand(this.#options);
    this.#pastSpace = new PastSpaceWalk(shared);
    this.#visibleSpace = new VisibleSpace(shared);
    deps.map.markedIn = (shard, view) => this.#marks.markedIn(shard, view);
    deps.store.gauge.garbage = () => this.#estimate();
    this.#serve();
    this.onState(deps.state());
    this.#repeat(() => this.#mark());
    this.#repeat(() => this.#sweep());
    this.#repeat(() => this.#sweeper.cleanSegments());
    this.#repeat(() => this.#pastSpace.step());
    this.#repeat(() => this.#visibleSpace.step());
  }

  get counters(): MarkCounters {
    return this.#marks.counters;
  }

  /** Bytes with data by branch, in the shards led here. */
  dataBytes(): Map<number, number> {
    return this.#visibleSpace.addTo(this.#deps.map.mappedBytes());
  }

  /** Branches of which `dataBytes` is only a guess yet. */
  guessedBranches(): number[] {
    return this.#visibleSpace.guessed();
  }

  /** What the past of volumes takes in the shards led here. */
  pastSpace(): PastCount {
    return this.#pastSpace.counted();
  }

  /** This brick has last swept by the marks of this epoch. */
  get sweptEpoch(): number {
    return this.#sweeper.sweptEpoch;
  }

  onState(state: ClusterState): void {
    this.#deps.store.stamps.advanceTo(state.gcEpoch);
    this.#ledger.onState(state, this.#totals(), this.#nowMs());
    const release = this.#seen && releaseBetween(this.#seen, state);
    this.#seen = state;
    if (release === "deleted") this.#pastSpace.noteChange();
    if (release === "expired") this.#noteExpiry(state.gcEpoch);
    // Surplus copies are marked once more: by the walk that removes them from the map.
    else if (release !== null) this.#reclaim(state.gcEpoch + (release === "surplus" ? 1 : 0));
  }

  /** The epoch to ask the leader for, if any. */
  garbage(): { wantedEpoch: number; urgent: boolean } | undefined {
    const { map, store } = this.#deps;
    const state = this.#deps.state();
    if (state.version === 0) return undefined;
    const maySweep = this.#sweeper.dropBefore() !== null;
    // Chunks are split only when their holders know by marks that they are not shared.
    const isAnyHidden = this.#stall.isStalled || this.#estimate().hiddenBytes > 0;
    const areSplitsDue = isAnyHidden && slackOf(state) < splitSlackMax;
    return this.#demand.update({
      nowMs: this.#nowMs(),
      gcEpoch: state.gcEpoch,
      marked: state.gc.marked,
      maySweep,
      releasedBytes: map.counters.releasedBytes,
      capacityBytes: store.space().capacityBytes,
      headroomBytes: store.gauge.headroomBytes(),
      isShort: this.#urgency() >= shortUrgency || (areSplitsDue && !maySweep),
    });
  }

  /** What the other bricks must know of this one's space. */
  pressure(): SpacePressure {
    const { store } = this.#deps;
    const { gauge } = store;
    return {
      ...this.#ownGarbage(),
      reserveBytes: Math.max(0, store.space().capacityBytes - gauge.limits().newBytes),
      lastSweptBytes: this.#ledger.lastSweptBytes,
      short: gauge.isShort(),
      throttled: store.throttle.isThrottling,
      reclaiming: this.#isReclaiming(),
      outOfSpace: gauge.isOutOfSpace(),
      counting: this.sweptEpoch === 0 || !this.#deps.isHiddenCounted(),
    };
  }

  /** Resolves when it no longer uses the store. */
  async close(): Promise<void> {
    this.#closed = true;
    for (const timer of this.#timers.values()) timer.cancel();
    await Promise.all(this.#running);
  }

  #nowMs(): number {
    return this.#deps.host.clock.nowMs();
  }

  #totals(): GarbageTotals {
    const { map, store } = this.#deps;
    return { releasedBytes: map.counters.releasedBytes, sweptBytes: store.counters.sweptBytes };
  }

  #ownGarbage(): GarbageBytes {
    return {
      storedBytes: this.#deps.store.gauge.storedBytes(),
      releasedBytes: this.#ledger.unsweptBytes(this.#totals()),
      hiddenBytes: this.#deps.hiddenBytes(),
    };
  }

  /** This brick's part of the cluster's garbage, if that is spread like the data. */
  #estimate(): GarbageEstimate {
    const own = this.#ownGarbage();
    const { released, hidden } = garbageShares(this.#deps.state(), this.#deps.self, own);
    return {
      releasedBytes: Math.round(released * own.storedBytes),
      hiddenBytes: this.#stall.isStalled ? 0 : Math.round(hidden * own.storedBytes),
      roundMs: this.#ledger.roundMs(this.#nowMs()),
    };
  }

  /** Collects at once whatever this epoch is the last one to mark. */
  #reclaim(epoch: number): void {
    this.#demand.noteRelease(epoch);
    this.#reclaiming = { epoch: epoch + epochsToWait, untilMs: this.#nowMs() + reclaimingMsMax };
    if (this.#wasFull) this.#deps.nudge();
  }

  /** Moments may expire every second, so they do not make hosts wait any longer than at first. */
  #noteExpiry(epoch: number): void {
    this.#demand.noteExpiry();
    if (this.#nowMs() >= this.#reclaiming.untilMs || !this.#wasFull) return;
    this.#demand.noteRelease(epoch);
    this.#reclaiming.epoch = epoch + epochsToWait;
  }

  /** A brick that has become full looks for garbage once more, before hosts are refused. */
  #isReclaiming(): boolean {
    const { store } = this.#deps;
    const state = this.#deps.state();
    const isFull = store.gauge.isFull() && state.version > 0;
    if (isFull && !this.#wasFull) this.#reclaim(state.gcEpoch);
    this.#wasFull = isFull;
    const { epoch, untilMs } = this.#reclaiming;
    if (!isFull || store.postponesCheckpoints) return false;
    return this.sweptEpoch < epoch && this.#nowMs() < untilMs;
  }

  /** How badly garbage collection is needed: 0 not at all, 1 hosts wait for it at some brick. */
  #urgency(): number {
    const { gauge } = this.#deps.store;
    const isAwaited = Object.values(this.#deps.state().bricks).some(
      (brick) => isReachable(brick) && (brick.pressure?.throttled || brick.pressure?.reclaiming),
    );
    if (isAwaited) return 1;
    return Math.min(1, this.#estimate().releasedBytes / Math.max(1, gauge.headroomBytes()));
  }

  #serve(): void {
    const { calls, store } = this.#deps;
    calls.serve(messageType.chunkMark, async (_from, body, reply) => {
      const marks = decodeChunkMark(body);
      if (marks === null || this.#closed) return;
      reply(encodeChunkHasReply(await this.#untilDone(store.chunks.protectMany(marks))));
    });
  }

  async #mark(): Promise<number> {
    if (!(await this.#marks.step())) return this.#lookAgainMs();
    this.#deps.nudge();
    return this.#options.pauseMs;
  }

  async #sweep(): Promise<number> {
    const { marked } = this.#deps.state().gc;
    const isDue = this.#demand.isSweepDue(marked, this.#urgency() >= shortUrgency);
    const begunMs = this.#nowMs();
    if (isDue && (await this.#sweeper.sweep())) {
      this.#demand.noteSwept(this.sweptEpoch);
      this.#ledger.noteSwept(this.sweptEpoch, this.#totals(), this.#nowMs() - begunMs);
    }
    this.#watchForStall();
    return this.#lookAgainMs();
  }

  #watchForStall(): void {
    const { gauge, counters } = this.#deps.store;
    const nowMs = this.#nowMs();
    this.#stall.update({
      nowMs,
      headroomBytes: gauge.headroomBytes(),
      stepBytes: gauge.limits().stepBytes,
      sweptBytes: counters.sweptBytes,
      roundMs: this.#ledger.roundMs(nowMs),
      isSomeBrickAway: isSomeBrickAway(this.#deps.state()),
    });
  }

  #lookAgainMs(): number {
    return this.#urgency() >= shortUrgency ? urgentIdleMs : idleMs;
  }

  /** Repeats the action for ever, each time after the pause that it returned. */
  async #repeat(action: () => Promise<number>): Promise<void> {
    if (this.#closed) return;
    const delayMs = await this.#untilDone(action());
    if (this.#closed) return;
    const timer = this.#deps.host.clock.after(delayMs, () => this.#repeat(action));
    this.#timers.set(action, timer);
  }

  /** Keeps the store open until the work has ended. */
  async #untilDone<T>(running: Promise<T>): Promise<T> {
    this.#running.add(running);
    const result = await running;
    this.#running.delete(running);
    return result;
  }
}
