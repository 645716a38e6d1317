import type { Clock } from "../../host/host.ts";
import { pauseFor } from "../../host/pause.ts";

/** While initiators are served, reads of snapshots take this share of the time. */
const shareWhileBusy = 0.25;
/** Shorter work accumulates before a pause, since timers are accurate to about a millisecond. */
const workMsMin = 5;
/** A step may seem to have taken minutes when the process was frozen. */
const pauseMsMax = 1000;

/** Throttles snapshot reads while initiators are active, so that host I/O has priority. */
export class ReadPace {
  readonly #clock: Clock;
  readonly #servedCount: () => number;
  #servedBefore: number;
  #workMs = 0;

  /** `servedCount` counts the initiators' commands. */
  constructor(clock: Clock, servedCount: () => number) {
    this.#clock = clock;
    this.#servedCount = servedCount;
    this.#servedBefore = servedCount();
  }

  /** Does the work, and then pauses if that is due. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    const sinceMs = this.#clock.nowMs();
    const result = await work();
    this.#workMs += this.#clock.nowMs() - sinceMs;
    if (this.#workMs < workMsMin) return result;
    const pauseMs = Math.min(pauseMsMax, this.#workMs * (1 / shareWhileBusy - 1));
    const servedCount = this.#servedCount();
    const isBusy = servedCount !== this.#servedBefore;
    this.#servedBefore = servedCount;
    this.#workMs = 0;
    if (isBusy) await pauseFor(this.#clock, pauseMs);
    return result;
  }
}
