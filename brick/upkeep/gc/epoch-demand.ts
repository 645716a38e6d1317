import { epochsToWait } from "../../cluster/epochs.ts";
import type { GcOptions } from "./gc-options.ts";

/** A brick requests GC when its garbage reaches this fraction of its remaining space. */
const headroomShare = 1 / 8;
/** Below this ratio of headroom to capacity, expired snapshots trigger a collection at once. */
const tightShare = 1 / 4;
/** This fraction of the usual garbage threshold is enough to join a GC that another brick began. */
const joiningShare = 1 / 2;
/** A brick that knows of no garbage waits this many times `idleMs`: by default, a day. */
const uncountedWaits = 24;

export interface GarbageView {
  readonly nowMs: number;
  readonly gcEpoch: number;
  readonly marked: number;
  /** Whether the current marks allow this brick to sweep. */
  readonly maySweep: boolean;
  /** The garbage that was left to sweeps since this brick started. */
  readonly unreleasedBytes: number;
  /** The part of it that the ledger still expects a sweep to free. The throttle counts on that. */
  readonly unsweptBytes: number;
  /** True until a sweep has shown the brick which of its chunks are shared. */
  readonly ignoresReleases: boolean;
  readonly capacityBytes: number;
  /** Bytes that hosts can still write to this brick before a sweep must free space. */
  readonly headroomBytes: number;
  /** Hosts are waiting for garbage collection on some brick, or soon will be. */
  readonly isShort: boolean;
}

/**
 * Decides when a brick requests garbage collection epochs, and when it sweeps
 * (docs/internals/garbage.md).
 */
export class EpochDemand {
  readonly #options: GcOptions;
  /** The newest epoch that this brick needs. Null before the first update. */
  #wantedEpoch: number | null = null;
  /** The value of `GarbageView.unreleasedBytes` when this brick last requested GC. */
  #unreleasedBytes = 0;
  /** The GC epoch at the last update. */
  #seenEpoch = 0;
  /** Bytes of garbage for which GC was requested, and which no sweep has freed yet. */
  #waitingBytes = 0;
  /** The part of `#waitingBytes` that became garbage too late for the next sweep. */
  #afterSweepBytes = 0;
  #askedMs = 0;
  /** Snapshots or recovery points have expired since the last request for epochs. */
  #hasExpired = false;
  #hasLeftovers = false;
  #hasChanges = false;
  /** GC epochs up to this one run at top priority, however much space is free. */
  #hurriedTo = 0;
  /** The epoch whose marks this brick's last sweep used. */
  #sweptEpoch = 0;

  constructor(options: GcOptions) {
    this.#options = options;
  }

  /**
   * Requests an urgent GC: an operator has deleted data and may be waiting for the space. `gcEpoch`
   * is the last GC epoch that still marks that data as live.
   */
  noteRelease(gcEpoch: number): void {
    if (this.#wantedEpoch === null) return;
    this.#want(gcEpoch);
    this.#hurriedTo = this.#wantedEpoch;
  }

  /** Snapshots or recovery points expired. Only the next mark phase shows how much that frees. */
  noteExpiry(): void {
    this.#hasExpired = true;
  }

  /** There may be a little garbage, which is worth no collection of its own before `idleMs`. */
  noteLeftovers(): void {
    this.#hasLeftovers = true;
  }

  /** Data are being overwritten. Failed writes and failovers leave garbage that nobody counts. */
  noteChanges(): void {
    this.#hasChanges = true;
  }

  /**
   * Whether to sweep now, using the marks of GC epoch `marked`. A brick normally waits for the
   * newest epoch that it requested, so that one sweep serves them all. After a volume deletion it
   * does not wait, because that epoch may be minutes away. A brick with no request of its own
   * sweeps every two epochs, and every brick at least every four.
   */
  isSweepDue(marked: number, isShort: boolean): boolean {
    const isReached = (epoch: number) => epoch > this.#sweptEpoch && marked >= epoch;
    if (isShort || isReached(this.#hurriedTo) || isReached(this.#wantedEpoch ?? 0)) return true;
    const passed = marked - this.#sweptEpoch;
    return passed >= (this.#isSweepPending() ? 2 * epochsToWait : epochsToWait);
  }

  noteSwept(marked: number): void {
    this.#sweptEpoch = marked;
    this.#waitingBytes = this.#afterSweepBytes;
    this.#afterSweepBytes = 0;
  }

  /** The epoch to request from the leader, or undefined if there is too little garbage. */
  update(view: GarbageView): { wantedEpoch: number; urgent: boolean } | undefined {
    const { gcEpoch, marked, unreleasedBytes, nowMs, capacityBytes, headroomBytes, isShort } = view;
    // The requested sweep may have been too early for some garbage, as after joining an epoch.
    const missedBytes = this.#isSweepPending() ? 0 : view.unsweptBytes;
    const newBytes = Math.max(missedBytes, unreleasedBytes - this.#unreleasedBytes);
    const isAny = newBytes > 0 || this.#hasExpired || this.#hasLeftovers;
    const waitMs = (isAny ? 1 : uncountedWaits) * this.#options.idleMs;
    const isOverdue = (isAny || this.#hasChanges) && nowMs - this.#askedMs >= waitMs;
    // Each collection visits all live data, so it is cheaper to let garbage accumulate.
    const worthBytes = Math.min(
      this.#options.garbageShare * capacityBytes,
      headroomShare * Math.max(1, headroomBytes),
    );
    const isWorthIt = (share: number) => newBytes >= share * worthBytes;
    const isPilingUp = view.ignoresReleases && this.#waitingBytes + newBytes > worthBytes;
    const urgent = isShort || isPilingUp || this.#hurriedTo > gcEpoch;
    const isTight = headroomBytes < tightShare * capacityBytes;
    // After a restart, the amount of older garbage is unknown, so collect once.
    const isFirst = this.#wantedEpoch === null;
    // Join a GC epoch that has just begun: garbage from before it is found after that epoch and the
    // next. So joining costs only one more epoch, which the other bricks need anyway.
    const hasBegun = gcEpoch > this.#seenEpoch;
    this.#seenEpoch = gcEpoch;
    // If this brick requested the epoch itself, extending the GC would only delay its own sweep.
    // That is harmless only if no garbage is waiting for that sweep.
    const isOthers = gcEpoch > (this.#wantedEpoch ?? 0);
    const joins = hasBegun && isWorthIt(joiningShare) && (isOthers || this.#waitingBytes === 0);
    // Continuous marking would starve the sweeps, so allow it only while hosts are waiting.
    const more = this.#isSweepPending()
      ? isShort && isAny
      : isWorthIt(1) || (isAny && urgent) || (this.#hasExpired && isTight) || view.ignoresReleases;
    if (isFirst || joins || more || isOverdue) {
      const isSweeping = this.#isSweepPending() && marked >= this.#wantedEpoch!;
      this.#want(joins && !isFirst ? gcEpoch - 1 : gcEpoch);
      this.#waitingBytes += newBytes;
      if (isSweeping) this.#afterSweepBytes += newBytes;
      this.#unreleasedBytes = unreleasedBytes;
      this.#askedMs = nowMs;
      this.#hasExpired = false;
      this.#hasLeftovers = false;
      this.#hasChanges = false;
    }
    // This brick was down during a GC epoch and missed marks. It needs two more to sweep.
    const missed = marked >= this.#wantedEpoch! && this.#isSweepPending();
    if (missed && !view.maySweep) this.#want(gcEpoch);
    if (this.#wantedEpoch! <= gcEpoch) return undefined;
    return { wantedEpoch: this.#wantedEpoch!, urgent };
  }

  /** Whether this brick has requested epochs for a sweep that has not run yet. */
  #isSweepPending(): boolean {
    return this.#sweptEpoch < (this.#wantedEpoch ?? 0);
  }

  #want(gcEpoch: number): void {
    this.#wantedEpoch = Math.max(this.#wantedEpoch ?? 0, gcEpoch + epochsToWait);
  }
}
