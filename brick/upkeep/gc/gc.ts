import { encodeChunkHasReply } from "../../chunk/chunk-messages.ts";
import {
  type ChunkReleases,
  chunkMarkMessage,
  chunkReleaseMessage,
  decodeChunkMark,
} from "../../chunk/mark-messages.ts";
import type { SpacePressure } from "../../cluster/brick-reports.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { epochsToWait, markPassOf, mayGetReleases, mayKeepMarks } from "../../cluster/epochs.ts";
import { fillOf, paceOf } from "../../cluster/space/brick-space.ts";
import type { MapService } from "../../map/map-service.ts";
import { pendingChunkNames } from "../../map/replica/pending-changes.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { Platform } from "../../platform/platform.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import type { Worker, Workers } from "../../platform/workers.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { GarbageLedger } from "../../store/space/garbage-ledger.ts";
import type { Store } from "../../store/store.ts";
import type { MapWalk } from "../walk/map-walk.ts";
import { Cleaning } from "./cleaning.ts";
import { EpochDemand } from "./epoch-demand.ts";
import { type GcOptions, gcOptionsDefault } from "./gc-options.ts";
import { isAnyBrickDown } from "./mark-page.ts";
import { type MarkCounters, MarkWalk } from "./mark-walk.ts";
import { releaseBetween } from "./released-data.ts";
import { Releaser, releaseDelayMs } from "./releaser.ts";
import { type PastCount, SnapshotSpaceWalk } from "./snapshot-space-walk.ts";
import { Sweeper } from "./sweep.ts";
import { VisibleSpace } from "./visible-space.ts";

/**
 * The poll intervals while there is nothing to sweep: when space is short, and normally.
 */
const urgentIdleMs = 100;
const idleMs = 1000;
/** At this urgency (0 to 1) or above, GC epochs run back to back. */
const shortUrgency = 1 / 2;
/**
 * The longest that writes wait for a full brick to collect garbage. Initiators time a command out
 * after a few minutes, and a "no space" error is more useful to them.
 */
const reclaimingMsMax = 60_000;
/** Releases look up this many chunks at a time, so that those of hosts need not queue. */
const releaseStepChunks = 128;
/** Other bricks learn what clones have covered in steps of this share of the capacity. */
const coveredStepShare = 1 / 1024;

interface GcDeps {
  readonly platform: Platform;
  readonly workers: Workers;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly map: MapService;
  readonly store: Store;
  readonly walk: MapWalk;
  readonly share: TimeShare;
  state(): ClusterState;
  /** Sends the next keepalive at once, because the leader is waiting for the GC status in it. */
  nudge(): void;
  /** Reports a chunk that the map references but no brick has. */
  suspect(key: Buffer): void;
  /** What compaction has left to do in the shards that this brick leads, over all copies. */
  readonly compactor: {
    readonly totals: { debtBytes: number; hiddenBytes: number; keptBytes: number; excess: number };
    /** Whether the totals cover all of those shards yet. */
    readonly isCounted: boolean;
  };
  readonly options?: Partial<GcOptions>;
}

/**
 * An overwrite releases the old chunks (releaser.ts), but that cannot free shared ones. A
 * distributed mark and sweep does (docs/internals/garbage.md), and this is one brick's part in it.
 * The brick marks the chunks that its shards reference, on the bricks that hold them. It sweeps its
 * own unmarked chunks, and cleans the segments of its log.
 */
export class Gc {
  readonly #deps: GcDeps;
  readonly #options: GcOptions;
  readonly #marks: MarkWalk;
  readonly #sweeper: Sweeper;
  readonly #releaser: Releaser;
  /** `MapCounters.coveredBytes` when it was last seen, and when it was last told to others. */
  readonly #covered = { seenBytes: 0, toldBytes: 0 };
  readonly #demand: EpochDemand;
  readonly #pastSpace: SnapshotSpaceWalk;
  readonly #visibleSpace: VisibleSpace;
  readonly #ledger: GarbageLedger;
  #seen: ClusterState | null = null;
  #askedMs = Number.NEGATIVE_INFINITY;
  #wasFull = false;
  /** A full brick delays refusing writes until this GC epoch is swept or this deadline passes. */
  #reclaiming = { epoch: 0, untilMs: 0 };
  #closed = false;
  /** The marks in progress. The store must stay open until they finish. */
  readonly #running = new Set<Promise<unknown>>();
  readonly #sweeping: Worker;
  readonly #cleaning: Worker;

  constructor(deps: GcDeps) {
    this.#deps = deps;
    this.#options = { ...gcOptionsDefault, ...deps.options };
    const shared = {
      ...deps,
      options: this.#options,
      replicas: () => deps.map.replicas(),
      askedMs: () => this.#askedMs,
      isClosed: () => this.#closed,
      urgency: () => this.#urgency(),
      untilDone: <T>(running: Promise<T>) => this.#untilDone(running),
    };
    this.#marks = new MarkWalk(shared);
    this.#sweeper = new Sweeper(shared);
    this.#releaser = new Releaser(deps);
    this.#demand = new EpochDemand(this.#options);
    this.#pastSpace = new SnapshotSpaceWalk(shared);
    this.#visibleSpace = new VisibleSpace(shared);
    deps.map.markedIn = (replica) => this.#marks.markedIn(replica);
    this.#ledger = deps.store.gauge.ledger;
    this.#ledger.open({
      self: deps.self,
      boot: deps.store.superblock.boot,
      releaseMs: 3 * releaseDelayMs,
      state: () => deps.state(),
      ignoresReleases: () => this.#ignoresReleases(),
      ledHidden: () => deps.compactor.totals,
    });
    this.#serve();
    this.#sweeping = deps.workers.add("sweep", () => this.#sweep());
    const isSweeping = () => this.#sweeper.isSweeping;
    const cleaning = new Cleaning({ ...shared, clock: deps.platform.clock, isSweeping });
    this.#cleaning = deps.workers.add("cleaner", (worker) => cleaning.step(worker));
    this.onState(deps.state());
  }

  get counters(): MarkCounters {
    return this.#marks.counters;
  }

  /** Whether a pass of marks through the shard has begun, and has not ended. */
  isMarking(replica: Replica): boolean {
    return this.#marks.isMarking(replica);
  }

  /** The bytes that hold data, by branch (volume history), in the shards that this brick leads. */
  dataBytes(): Map<number, number> {
    return this.#visibleSpace.addTo(this.#deps.map.mappedBytes());
  }

  /** The branches (volume histories) for which `dataBytes` is still an estimate. */
  guessedBranches(): number[] {
    return this.#visibleSpace.guessed();
  }

  /** The space used by snapshots and recovery points in the shards that this brick leads. */
  pastSpace(): PastCount {
    return this.#pastSpace.counted();
  }

  /** Brings `dataBytes` and `pastSpace` up to date. Poll the result until it says that they are. */
  recountSpace(): () => boolean {
    const atMs = (this.#askedMs = this.#nowMs());
    return () => {
      const isDone = this.#pastSpace.reaches(atMs) && this.#visibleSpace.reaches(atMs);
      if (!isDone) this.#deps.walk.wake(0);
      return isDone;
    };
  }

  /** The epoch whose marks this brick's last sweep used. */
  get sweptEpoch(): number {
    return this.#sweeper.sweptEpoch;
  }

  /** The result of this brick's check of its marks, while the leader waits for it. */
  get marksChecked() {
    return this.#deps.state().gc.isChecking ? this.#sweeper.checked : undefined;
  }

  onState(state: ClusterState): void {
    const { store, self } = this.#deps;
    store.protection.advanceTo(state.gcEpoch);
    const { skipped } = state.gc;
    store.protection.unclaimedSince = skipped?.unclaimed.includes(self) ? skipped.since : 0;
    store.marks.mayKeep = mayKeepMarks(state, self, store.superblock.boot);
    this.#ledger.onState(state);
    const release = this.#seen && releaseBetween(this.#seen, state);
    const isNewPass = this.#seen === null || markPassOf(this.#seen) !== markPassOf(state);
    if (isNewPass) this.#deps.walk.wake();
    const { marked, isChecking } = this.#seen?.gc ?? state.gc;
    // Hosts may be waiting for the space.
    if (marked !== state.gc.marked || isChecking !== state.gc.isChecking) this.#sweeping.wake(0);
    if (isNewPass || marked !== state.gc.marked || isChecking !== state.gc.isChecking) {
      const running = state.gc.isChecking ? "checking" : "marking";
      const phase = state.gc.marked === state.gcEpoch ? "marked" : running;
      this.#deps.platform.trace("gc.phase", { phase, epoch: state.gcEpoch });
    }
    // The sooner a sweep has spared the chunks of skipped shards, the less garbage is among them.
    if (this.#seen && this.#seen.gc.skipped?.since !== skipped?.since) this.#reclaim(state.gcEpoch);
    this.#seen = state;
    if (release === "deleted") this.#askedMs = this.#nowMs();
    if (release === "brief") this.#demand.noteLeftovers();
    else if (release === "expired") this.#noteExpiry(state.gcEpoch);
    // Surplus copies take one more epoch: the pass that unlists them from the map still marks them.
    else if (release !== null) this.#reclaim(state.gcEpoch + (release === "surplus" ? 1 : 0));
  }

  /** The GC epoch that this brick asks the cluster leader to run, if any. */
  garbage(): { wantedEpoch: number; urgent: boolean } | undefined {
    const { store } = this.#deps;
    const state = this.#deps.state();
    if (state.version === 0) return undefined;
    const maySweep = this.#sweeper.dropBefore() !== null;
    // Compaction waits for bricks that ignore releases.
    const holdsUp = this.#ignoresReleases() && this.#deps.compactor.totals.excess > 1;
    return this.#demand.update({
      nowMs: this.#nowMs(),
      gcEpoch: state.gcEpoch,
      marked: state.gc.marked,
      maySweep,
      unreleasedBytes: store.counters.unreleasedBytes,
      unsweptBytes: this.#ledger.report().deadBytes,
      ignoresReleases: this.#ignoresReleases(),
      capacityBytes: store.space().capacityBytes,
      headroomBytes: store.gauge.headroomBytes(),
      isShort: this.#urgency() >= shortUrgency || holdsUp,
    });
  }

  /** This brick's space pressure, as reported to the other bricks. */
  pressure(): SpacePressure {
    const { store } = this.#deps;
    const { gauge } = store;
    return {
      ...this.#ledger.report(),
      reserveBytes: Math.max(0, store.space().capacityBytes - gauge.fittingBytes()),
      debtBytes: this.#deps.compactor.totals.debtBytes,
      lastSweptBytes: this.#ledger.lastSweptBytes,
      short: gauge.isShort(),
      throttled: store.throttle.isThrottling,
      reclaiming: this.#isReclaiming(),
      outOfSpace: gauge.isOutOfSpace(),
      ignoresReleases: this.#ignoresReleases(),
      counting: this.sweptEpoch === 0 || !this.#deps.compactor.isCounted,
    };
  }

  /** Resolves once no background step uses the store any more. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#releaser.close();
    await Promise.all([this.#sweeping.close(), this.#cleaning.close(), ...this.#running]);
  }

  #nowMs(): number {
    return this.#deps.platform.clock.nowMs();
  }

  #ignoresReleases(): boolean {
    const { store, self } = this.#deps;
    return !store.protection.obeysReleases || !mayGetReleases(this.#deps.state(), self);
  }

  /** Requests an urgent GC of data that is marked live for the last time in `epoch`. */
  #reclaim(epoch: number): void {
    this.#demand.noteRelease(epoch);
    this.#reclaiming = { epoch: epoch + epochsToWait, untilMs: this.#nowMs() + reclaimingMsMax };
    if (this.#wasFull) this.#deps.nudge();
  }

  /** Notes expired snapshots. That may happen every second, so it never extends a host's wait. */
  #noteExpiry(epoch: number): void {
    this.#demand.noteExpiry();
    if (this.#nowMs() >= this.#reclaiming.untilMs || !this.#wasFull) return;
    this.#demand.noteRelease(epoch);
    this.#reclaiming.epoch = epoch + epochsToWait;
  }

  /** A brick that becomes full runs one more collection before it refuses writes. */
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

  /** The urgency of garbage collection, from 0 (none) to 1 (hosts wait for it on some brick). */
  #urgency(): number {
    const { gauge } = this.#deps.store;
    const isAwaited = Object.values(this.#deps.state().bricks).some(
      (brick) => paceOf(brick) === "throttled" || fillOf(brick) === "reclaiming",
    );
    if (isAwaited) return 1;
    return Math.min(1, this.#ledger.report().deadBytes / Math.max(1, gauge.headroomBytes()));
  }

  #serve(): void {
    const { calls, store } = this.#deps;
    calls.serve(chunkMarkMessage, (_from, body, reply) => {
      const marks = decodeChunkMark(body);
      if (marks === null || this.#closed) return;
      const protecting = this.#untilDone(store.chunks.protectMany(marks));
      void protecting.then((has) => reply(encodeChunkHasReply(has)));
    });
    calls.handle(chunkReleaseMessage, (releases, reply) => {
      if (this.#closed) return;
      void this.#untilDone(this.#release(releases)).then(() => reply(Buffer.alloc(0)));
    });
  }

  async #release({ gcEpoch, chunks, garbageBytes, historyBytes }: ChunkReleases): Promise<void> {
    const { store, map } = this.#deps;
    const { counters } = store;
    counters.unreleasedBytes += garbageBytes + Math.max(0, historyBytes);
    this.#ledger.noteHistory(historyBytes);
    for (let from = 0; from < chunks.length; from += releaseStepChunks) {
      const some = chunks.slice(from, from + releaseStepChunks);
      await store.chunks.load(some.map(({ key }) => key));
      const { releasedBytes } = counters;
      const pinned = pendingChunkNames(map.replicas());
      counters.unreleasedBytes += store.marks.release(gcEpoch, some, pinned);
      this.#ledger.noteReleased(counters.releasedBytes - releasedBytes);
    }
    this.#demand.noteChanges();
  }

  /** Only marks can tell whether anybody else reads what clones have covered of their origins. */
  #reportCovered(): void {
    const { map, store } = this.#deps;
    const { coveredBytes } = map.counters;
    const covered = this.#covered;
    if (coveredBytes > covered.seenBytes) this.#demand.noteLeftovers();
    covered.seenBytes = coveredBytes;
    if (coveredBytes - covered.toldBytes <= coveredStepShare * store.gauge.capacity.bytes) return;
    this.#releaser.spreadCovered(coveredBytes - covered.toldBytes);
    covered.toldBytes = coveredBytes;
  }

  /** Checks and sweeps take turns, because a check must see all that earlier sweeps drop. */
  async #sweep(): Promise<number> {
    const { marked } = this.#deps.state().gc;
    const isDue = this.#demand.isSweepDue(marked, this.#urgency() >= shortUrgency);
    const begunMs = this.#nowMs();
    if (isDue && (await this.#sweeper.sweep())) {
      this.#sweeping.noteProgress();
      this.#demand.noteSwept(this.sweptEpoch);
      this.#ledger.noteSwept(this.sweptEpoch, this.#nowMs() - begunMs);
    }
    if (await this.#sweeper.check()) this.#deps.nudge();
    this.#watchForStall();
    this.#reportCovered();
    const { gc, gcEpoch } = this.#deps.state();
    return gc.marked < gcEpoch ? urgentIdleMs : this.#pollMs();
  }

  #watchForStall(): void {
    const { gauge } = this.#deps.store;
    this.#ledger.watchForStall({
      headroomBytes: gauge.headroomBytes(),
      stepBytes: gauge.limits().stepBytes,
      isAnyBrickDown: isAnyBrickDown(this.#deps.state()),
    });
  }

  #pollMs(): number {
    return this.#urgency() >= shortUrgency ? urgentIdleMs : idleMs;
  }

  /** Makes `close` wait for this promise, which keeps the store open. */
  async #untilDone<T>(running: Promise<T>): Promise<T> {
    this.#running.add(running);
    const result = await running;
    this.#running.delete(running);
    return result;
  }
}
