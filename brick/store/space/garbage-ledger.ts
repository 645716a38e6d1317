import { brickOf, type ClusterState } from "../../cluster/cluster-state.ts";
import { epochsToWait } from "../../cluster/epochs.ts";
import { type GarbageBytes, garbageOf, hiddenShareOf } from "../../cluster/space/brick-space.ts";
import { Throughput } from "../../metrics/throughput.ts";
import type { Clock } from "../../platform/platform.ts";
import type { BrickNumber } from "../../sizes.ts";
import { type StallView, StallWatch } from "./stall-watch.ts";

/**
 * A brick knows how much it stores, but not how much of that anybody can still read. Yet it must
 * throttle hosts if space will come back, and refuse them if none will. This ledger is the one
 * estimate of its garbage (docs/internals/space.md).
 *
 * Overwritten data may still be used by a snapshot or another volume. So after each sweep, bytes
 * that were old enough to be swept but survived stop counting as garbage.
 */

/** The shortest GC round that the throttle assumes. With the leader's steps, one takes 500 ms. */
const roundMsMin = 750;

export interface GarbageEstimate {
  /** Chunks that nothing names any more, and that are not dropped yet. */
  readonly deadBytes: number;
  /** Overwritten parts of chunks that are still needed for their other parts. */
  readonly hiddenBytes: number;
  /** How long a round of garbage collection takes. */
  readonly roundMs: number;
}

/** The store's totals since it was opened. */
export interface GarbageCounters {
  /** Bytes that may have become garbage, and that no release has freed. */
  readonly unreleasedBytes: number;
  readonly releasedBytes: number;
  readonly sweptBytes: number;
}

/** What a store learns only once its brick takes part in a cluster. */
interface Membership {
  readonly self: BrickNumber;
  readonly boot: number;
  /** How long a release may take from an overwrite to this brick. */
  readonly releaseMs: number;
  state(): ClusterState;
  ignoresReleases(): boolean;
  /** The hidden bytes of the shards that this brick leads, and those that a snapshot may keep. */
  ledHidden(): { readonly hiddenBytes: number; readonly keptBytes: number };
}

interface LedgerDeps {
  readonly clock: Clock;
  readonly counters: GarbageCounters;
  storedBytes(): number;
}

export class GarbageLedger {
  /** What the last sweep has freed. */
  lastSweptBytes = 0;
  readonly #deps: LedgerDeps;
  #cluster: Membership | null = null;
  /** About as many bytes as were released lately are on their way to being released. */
  #released = new Throughput();
  readonly #stall = new StallWatch();
  #recent: { atMs: number; storedBytes: number; estimate: GarbageEstimate } | null = null;
  /** The garbage that this brick had reported before it restarted. */
  #inheritedBytes = 0;
  /** Overwritten bytes that, as of the last sweep, were freed or found to be still in use. */
  #settledBytes = 0;
  #sweptBytes = 0;
  /** The part of the unswept bytes that snapshots or clones may still read. */
  #historyBytes = 0;
  /** For each recent GC epoch, the total of overwritten and unmapped bytes when it began. */
  readonly #unreleasedBefore = new Map<number, number>();
  #epoch = 0;
  /** When the current epoch began, or null once its marking has finished. */
  #markingSinceMs: number | null = null;
  #markMs = 0;
  #sweepMs = 0;

  constructor(deps: LedgerDeps) {
    this.#deps = deps;
  }

  /** Until this is called, nothing frees garbage, so none is counted on. */
  open(cluster: Membership): void {
    this.#cluster = cluster;
    this.#released = new Throughput(cluster.releaseMs);
  }

  /** The gauge asks several times for each put, so an estimate is reused for up to 1 ms. */
  estimate(): GarbageEstimate {
    if (this.#cluster === null) return { deadBytes: 0, hiddenBytes: 0, roundMs: 0 };
    const atMs = Math.floor(this.#nowMs());
    const storedBytes = this.#deps.storedBytes();
    if (this.#recent?.atMs !== atMs || this.#recent.storedBytes !== storedBytes) {
      this.#recent = { atMs, storedBytes, estimate: this.#estimate(this.#cluster) };
    }
    return this.#recent.estimate;
  }

  /**
   * The estimate without what snapshots, journals and clones' origins still keep. The throttle
   * counts on that too, because it may expire at any moment. Operators must see it as used.
   */
  certain(): GarbageEstimate {
    const { deadBytes, hiddenBytes, roundMs } = this.estimate();
    const led = this.#cluster?.ledHidden();
    const keptShare = led?.hiddenBytes ? Math.min(1, led.keptBytes / led.hiddenBytes) : 0;
    return {
      deadBytes: Math.max(0, deadBytes - Math.min(this.#historyBytes, this.#unsweptBytes())),
      hiddenBytes: Math.round(hiddenBytes * (1 - keptShare)),
      roundMs,
    };
  }

  /** What this brick tells the others. */
  report(): GarbageBytes {
    const storedBytes = this.#deps.storedBytes();
    return {
      storedBytes,
      deadBytes: Math.min(storedBytes, this.#unsweptBytes()),
      hiddenBytes: this.#cluster?.ledHidden().hiddenBytes ?? 0,
    };
  }

  onState(state: ClusterState): void {
    const { gcEpoch, gc } = state;
    const { self, boot } = this.#cluster!;
    const own = brickOf(state, self);
    if (own !== undefined && own.boot < boot) this.#inheritedBytes = garbageOf(own).deadBytes;
    if (gcEpoch > this.#epoch) {
      this.#epoch = gcEpoch;
      this.#markingSinceMs = this.#nowMs();
      this.#unreleasedBefore.set(gcEpoch, this.#unreleasedBytes());
      for (const epoch of this.#unreleasedBefore.keys()) {
        if (epoch < gcEpoch - 4 * epochsToWait) this.#unreleasedBefore.delete(epoch);
      }
    }
    if (gc.marked < gcEpoch || this.#markingSinceMs === null) return;
    this.#markMs = this.#nowMs() - this.#markingSinceMs;
    this.#markingSinceMs = null;
  }

  /** Records a completed sweep that used the marks of epoch `marked`. */
  noteSwept(marked: number, sweepMs: number): void {
    const { sweptBytes } = this.#deps.counters;
    const foundBytes = this.#unreleasedBytes() - this.#unsweptBytes();
    const dueBytes = this.#unreleasedBefore.get(marked - epochsToWait + 1) ?? 0;
    this.#settledBytes = Math.max(foundBytes, dueBytes);
    this.lastSweptBytes = sweptBytes - this.#sweptBytes;
    this.#sweptBytes = sweptBytes;
    this.#sweepMs = sweepMs;
    this.#historyBytes = Math.min(this.#historyBytes, this.#unsweptBytes());
  }

  noteReleased(bytes: number): void {
    this.#released.add(this.#nowMs(), bytes);
  }

  /** See `ChunkReleases.historyBytes`. History that is dropped needs no sweep any more. */
  noteHistory(bytes: number): void {
    const moreBytes = Math.max(bytes, -this.#historyBytes);
    this.#historyBytes += moreBytes;
    if (moreBytes < 0) this.#settledBytes -= moreBytes;
  }

  /** Stops counting on hidden bytes if hosts wait and no space comes back. */
  watchForStall(view: Pick<StallView, "headroomBytes" | "stepBytes" | "isAnyBrickDown">): void {
    const { sweptBytes, releasedBytes } = this.#deps.counters;
    const times = { nowMs: this.#nowMs(), roundMs: this.#roundMs() };
    this.#stall.update({ ...view, ...times, sweptBytes: sweptBytes + releasedBytes });
  }

  /** Hidden bytes are assumed to be spread like the data. */
  #estimate(cluster: Membership): GarbageEstimate {
    const own = this.report();
    const hidden = hiddenShareOf(cluster.state(), cluster.self, own);
    const hiddenBytes = this.#stall.isStalled ? 0 : Math.round(hidden * own.storedBytes);
    const deadBytes = own.deadBytes + this.#released.recentBytes(this.#nowMs());
    // Only the garbage that no release frees has to wait for a round.
    const sweptShare = cluster.ignoresReleases()
      ? 1
      : own.deadBytes / (deadBytes + hiddenBytes + 1);
    return { deadBytes, hiddenBytes, roundMs: Math.max(roundMsMin, sweptShare * this.#roundMs()) };
  }

  #unreleasedBytes(): number {
    return this.#inheritedBytes + this.#deps.counters.unreleasedBytes;
  }

  #unsweptBytes(): number {
    const sweptSinceBytes = this.#deps.counters.sweptBytes - this.#sweptBytes;
    return Math.max(0, this.#unreleasedBytes() - this.#settledBytes - sweptSinceBytes);
  }

  /** The duration of a GC round: the longer of marking and sweeping, which overlap. */
  #roundMs(): number {
    const nowMs = this.#nowMs();
    const markingMs = nowMs - (this.#markingSinceMs ?? nowMs);
    return Math.max(roundMsMin, markingMs, this.#markMs, this.#sweepMs);
  }

  #nowMs(): number {
    return this.#deps.clock.nowMs();
  }
}
