import type { GcOptions } from "./gc-options.ts";

/**
 * Data released in one epoch may be swept when the second epoch after it is marked. By then no
 * shard has marked it in two whole epochs.
 */
export const epochsToWait = 2;

/** A brick with little headroom asks for epochs when this share of it was released. */
const headroomShare = 1 / 8;
/** With a smaller share of the capacity as headroom, expired snapshots are collected soon. */
const tightShare = 1 / 4;
/** This share of the usual amount is enough to join in epochs that other bricks have asked for. */
const joiningShare = 1 / 2;

export interface GarbageView {
  readonly nowMs: number;
  readonly gcEpoch: number;
  readonly marked: number;
  /** Whether this brick may sweep by the present marks. */
  readonly maySweep: boolean;
  /** Mapped bytes overwritten and unmapped since the start. */
  readonly releasedBytes: number;
  readonly capacityBytes: number;
  /** What hosts may still write here before a sweep has to return space. */
  readonly headroomBytes: number;
  /** Hosts wait for garbage collection, at this brick or another one, or soon will. */
  readonly isShort: boolean;
}

/**
 * Decides when a brick asks for epochs of garbage collection, and when it sweeps (docs/garbage.md).
 */
export class EpochDemand {
  readonly #options: GcOptions;
  /** The newest epoch that this brick wants; null: not known before the first update. */
  #wantedEpoch: number | null = null;
  /** The bytes released since the start, when epochs were last asked for. */
  #releasedBytes = 0;
  /** The newest epoch at an update. */
  #seenEpoch = 0;
  /** Released bytes that epochs were asked for, and that no sweep has freed yet. */
  #waitingBytes = 0;
  /** The part of them that the next sweep will not find. */
  #afterSweepBytes = 0;
  #askedMs = 0;
  /** Snapshots or moments have expired since epochs were last asked for. */
  #hasExpired = false;
  /** Epochs up to this one are urgent, however much space is free. */
  #hurriedTo = 0;
  /** This brick has last swept by the marks of this epoch. */
  #sweptEpoch = 0;

  constructor(options: GcOptions) {
    this.#options = options;
  }

  /**
   * An operator has released data, which this epoch is the last one to mark, and may be waiting for
   * their space.
   */
  noteRelease(gcEpoch: number): void {
    if (this.#wantedEpoch === null) return;
    this.#want(gcEpoch);
    this.#hurriedTo = this.#wantedEpoch;
  }

  /** Old snapshots or moments are gone. Only the next marking finds how much that has released. */
  noteExpiry(): void {
    this.#hasExpired = true;
  }

  /**
   * Whether to sweep by the marks of this epoch. One sweep is enough for all epochs that were asked
   * for, so it waits for the newest. It doesn't wait that long for a destroyed volume: the newest
   * epoch may be minutes away. Even without a demand of its own, a brick sweeps after two epochs,
   * and in any case after four.
   */
  isSweepDue(marked: number, isShort: boolean): boolean {
    const isReached = (epoch: number) => epoch > this.#sweptEpoch && marked >= epoch;
    if (isShort || isReached(this.#hurriedTo) || isReached(this.#wantedEpoch ?? 0)) return true;
    const passed = marked - this.#sweptEpoch;
    return passed >= (this.#isComing() ? 2 * epochsToWait : epochsToWait);
  }

  noteSwept(marked: number): void {
    this.#sweptEpoch = marked;
    this.#waitingBytes = this.#afterSweepBytes;
    this.#afterSweepBytes = 0;
  }

  /** The epoch to ask the leader for; undefined: there is not enough garbage. */
  update(view: GarbageView): { wantedEpoch: number; urgent: boolean } | undefined {
    const { gcEpoch, marked, releasedBytes, nowMs, capacityBytes, headroomBytes, isShort } = view;
    const released = releasedBytes - this.#releasedBytes;
    const isAny = released > 0 || this.#hasExpired;
    const urgent = isShort || this.#hurriedTo > gcEpoch;
    const waited = nowMs - this.#askedMs >= this.#options.idleMs;
    // Each collection marks and visits all live data, so much garbage at a time is cheaper.
    const worthBytes = Math.min(
      this.#options.releasedShare * capacityBytes,
      headroomShare * Math.max(1, headroomBytes),
    );
    const isWorthIt = (share: number) => released >= share * worthBytes;
    const isTight = headroomBytes < tightShare * capacityBytes;
    // After a start, the amount released before is unknown.
    const isFirst = this.#wantedEpoch === null;
    // Garbage released before an epoch began is found by that epoch and the next. Joining in asks
    // for only one more epoch, which the other bricks want as well.
    const hasBegun = gcEpoch > this.#seenEpoch;
    this.#seenEpoch = gcEpoch;
    // Joining an epoch of its own demand would only delay this brick's sweep, unless no garbage
    // waits for it.
    const isOthers = gcEpoch > (this.#wantedEpoch ?? 0);
    const joins = hasBegun && isWorthIt(joiningShare) && (isOthers || this.#waitingBytes === 0);
    // Marking without end would take the time that sweeps need, so only waiting hosts get that.
    const more = this.#isComing()
      ? isShort && isAny
      : isWorthIt(1) || (isAny && urgent) || (this.#hasExpired && isTight);
    if (isFirst || joins || more || (isAny && waited)) {
      const isSweeping = this.#isComing() && marked >= this.#wantedEpoch!;
      this.#want(joins && !isFirst ? gcEpoch - 1 : gcEpoch);
      this.#waitingBytes += released;
      if (isSweeping) this.#afterSweepBytes += released;
      this.#releasedBytes = releasedBytes;
      this.#askedMs = nowMs;
      this.#hasExpired = false;
    }
    // The other bricks may sweep now, but this one was away during one of the epochs.
    const missed = marked >= this.#wantedEpoch! && this.#isComing();
    if (missed && !view.maySweep) this.#want(gcEpoch);
    if (this.#wantedEpoch! <= gcEpoch) return undefined;
    return { wantedEpoch: this.#wantedEpoch!, urgent };
  }

  /** Whether a sweep that epochs were asked for is still to come. */
  #isComing(): boolean {
    return this.#sweptEpoch < (this.#wantedEpoch ?? 0);
  }

  #want(gcEpoch: number): void {
    this.#wantedEpoch = Math.max(this.#wantedEpoch ?? 0, gcEpoch + epochsToWait);
  }
}
