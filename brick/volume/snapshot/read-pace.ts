import type { Clock } from "../../host/host.ts";
import { pauseFor } from "../../host/pause.ts";

/** The duty cycle of snapshot reads while hosts are doing I/O. */
const shareWhileBusy = 0.25;
/** Pause only after this much work has accumulated, since timers are accurate to about 1 ms. */
const workMsMin = 5;
/** Caps a pause. If the process was frozen, a read can appear to have taken minutes. */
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

  /** Runs `work`, then pauses if that is needed to keep the duty cycle. */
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
