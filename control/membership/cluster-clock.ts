import type { BrickNumber } from "../../brick/sizes.ts";

/**
 * Snapshot locks and the retention of deleted volumes end by the cluster's time, which the leader
 * stamps on each command. A leader whose clock runs fast or jumps must not end them early.
 *
 * Each keepalive has a reading of its sender's clock. So the leader lets the time advance only as
 * far as the clocks of a majority of the voters have. The state machine sees nothing but the stamp,
 * and stays deterministic. When in doubt the time is late, which only keeps things longer.
 *
 * Schedules and the labels of snapshots and recovery points need the date as well. Each keepalive
 * has its sender's, and the cluster's date is their median, so one wrong clock decides nothing.
 */

/** How far the time may be ahead of the voters' last readings: a few rounds of keepalives. */
export const unconfirmedMsMax = 2000;
/** How far a reading may be behind the majority's. It exceeds the usual delay of a keepalive. */
const laggingMsMax = 1000;
/** A brick's date counts for this long. A new leader waits as long for the first one. */
const dateLifeMs = 5000;
/** Dates this close agree. The leader's is then the best, since no network has delayed it. */
export const dateSlackMs = 3000;

/** Whether a date is that of a clock which was never set, as after a boot without a battery. */
export function isUnsetDate(wallMs: number): boolean {
  return wallMs < Date.UTC(2020, 0);
}

interface Beginning {
  /** The cluster's time and date by its last command. */
  readonly atMs: number;
  readonly dateMs: number;
  readonly nowMs: number;
  /** True if the cluster has no other brick. */
  readonly isAlone: boolean;
}

interface Reading {
  readonly boot: number;
  /** The cluster time minus the brick's clock. */
  readonly offsetMs: number;
  /** The cluster time by the brick's last reading. */
  readonly timeMs: number;
}

/** The cluster's time during one term of a leader. `nowMs` is always the leader's own clock. */
export class ClusterClock {
  readonly #self: BrickNumber;
  readonly #voters: () => readonly BrickNumber[];
  readonly #readings = new Map<BrickNumber, Reading>();
  readonly #begun: Beginning;
  /** The latest time that a majority has confirmed. */
  #confirmedMs: number;
  /** The other bricks' dates minus the leader's clock, and when they came. */
  readonly #dates = new Map<BrickNumber, { readonly offsetMs: number; readonly heardMs: number }>();
  /** The last date that several bricks have decided, minus the leader's clock. */
  #agreedOffsetMs: number;

  constructor(self: BrickNumber, voters: () => readonly BrickNumber[], begun: Beginning) {
    this.#self = self;
    this.#voters = voters;
    this.#begun = begun;
    this.#confirmedMs = begun.atMs;
    this.#agreedOffsetMs = begun.dateMs - begun.nowMs;
  }

  /** Notes that a brick's clock read `sentMs`. */
  noteReading(
    brick: BrickNumber,
    { boot, sentMs }: { boot: number; sentMs: number },
    nowMs: number,
  ) {
    const known = this.#readings.get(brick);
    const readMs = known?.boot === boot ? sentMs + known.offsetMs : this.timeMs(nowMs);
    // A slow clock is pulled along, or the time would stall once the majority depends on it.
    const timeMs = Math.max(readMs, this.#confirmedMs - laggingMsMax);
    this.#readings.set(brick, { boot, offsetMs: timeMs - sentMs, timeMs });
  }

  timeMs(nowMs: number): number {
    const ownMs = this.#begun.atMs + nowMs - this.#begun.nowMs;
    const readings = this.#voters()
      .map((voter) => (voter === this.#self ? ownMs : (this.#readings.get(voter)?.timeMs ?? 0)))
      .sort((a, b) => b - a);
    const majorityMs = readings[Math.floor(readings.length / 2)] ?? 0;
    this.#confirmedMs = Math.max(this.#confirmedMs, majorityMs);
    return Math.floor(Math.min(ownMs, this.#confirmedMs + unconfirmedMsMax));
  }

  noteDate(brick: BrickNumber, wallMs: number, nowMs: number): void {
    if (brick !== this.#self) this.#dates.set(brick, { offsetMs: wallMs - nowMs, heardMs: nowMs });
  }

  /** False while a new leader has only its own date, and expects others. */
  isDateKnown(nowMs: number): boolean {
    return this.#begun.isAlone || this.#dates.size > 0 || nowMs - this.#begun.nowMs >= dateLifeMs;
  }

  /** The cluster's date. `wallMs` is the leader's own. */
  dateMs(nowMs: number, wallMs: number): number {
    const others = [...this.#dates.values()].filter(({ heardMs }) => nowMs - heardMs < dateLifeMs);
    if (others.length === 0 && !isUnsetDate(wallMs)) return wallMs;
    const dates = [wallMs, ...others.map(({ offsetMs }) => nowMs + offsetMs)];
    const medianMs = medianDateMs(dates, nowMs + this.#agreedOffsetMs);
    this.#agreedOffsetMs = medianMs - nowMs;
    return Math.abs(wallMs - medianMs) <= dateSlackMs ? wallMs : Math.floor(medianMs);
  }
}

/**
 * If two dates are in the middle, the earlier one counts, unless it lies before `reachedMs`. Once
 * the cluster has had a date, clocks that are not set do not count.
 */
export function medianDateMs(dates: readonly number[], reachedMs: number): number {
  const counted = dates.filter((dateMs) => !isUnsetDate(dateMs) || isUnsetDate(reachedMs));
  if (counted.length === 0) return reachedMs;
  const sorted = counted.toSorted((a, b) => a - b);
  const earlyMs = sorted[(sorted.length - 1) >> 1]!;
  return earlyMs >= reachedMs - dateSlackMs ? earlyMs : sorted[sorted.length >> 1]!;
}
