import type { BrickNumber } from "../../brick/sizes.ts";

/**
 * Snapshot locks and the retention of deleted volumes end by the cluster's time, which the leader
 * stamps on each command. A leader whose clock runs fast or jumps must not end them early.
 *
 * Each keepalive has a reading of its sender's clock. So the leader lets the time advance only as
 * far as the clocks of a majority of the voters have. The state machine sees nothing but the stamp,
 * and stays deterministic. When in doubt the time is late, which only keeps things longer.
 */

/** How far the time may be ahead of the voters' last readings: a few rounds of keepalives. */
export const unconfirmedMsMax = 2000;
/** How far a reading may be behind the majority's. It exceeds the usual delay of a keepalive. */
const laggingMsMax = 1000;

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
  readonly #begun: { readonly atMs: number; readonly nowMs: number };
  /** The latest time that a majority has confirmed. */
  #confirmedMs: number;

  constructor(
    self: BrickNumber,
    voters: () => readonly BrickNumber[],
    begun: { readonly atMs: number; readonly nowMs: number },
  ) {
    this.#self = self;
    this.#voters = voters;
    this.#begun = begun;
    this.#confirmedMs = begun.atMs;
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
}
