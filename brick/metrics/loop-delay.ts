import type { Clock, TimerHandle } from "../platform/platform.ts";
import type { Trace } from "../platform/traces.ts";

/**
 * Detects CPU starvation. A starved brick misses leases and elections, which looks to other bricks
 * like a bad network. Only the brick itself can tell the difference: its timers fire late. So it
 * sets a timer twice a second, and counts as starved while many of them are late. A single long
 * pause, as when a virtual machine is migrated, does not count.
 */

const sampleEveryMs = 500;
/** A timer delayed by this much is late. Even under full load, delays are only a few ms. */
const lateMs = 200;
/** How many recent timer samples are considered: half a minute's worth, if none is late. */
const samplesKept = 60;
/** The brick counts as starved once 8 recent samples are late, and recovers when only 2 are. */
const lateSamplesToBegin = 8;
const lateSamplesToEnd = 2;

export class LoopDelay {
  /** The sum of all delays. */
  totalMs = 0;
  isStarved = false;
  readonly #clock: Pick<Clock, "after" | "nowMs">;
  readonly #trace: Trace;
  readonly #wereLate: boolean[] = [];
  #timer: TimerHandle;

  constructor(clock: Pick<Clock, "after" | "nowMs">, trace: Trace) {
    this.#trace = trace;
    this.#clock = clock;
    this.#timer = this.#setTimer();
  }

  close(): void {
    this.#timer.cancel();
  }

  #setTimer(): TimerHandle {
    const dueMs = this.#clock.nowMs() + sampleEveryMs;
    return this.#clock.after(sampleEveryMs, () => {
      this.#note(Math.max(0, this.#clock.nowMs() - dueMs));
      this.#timer = this.#setTimer();
    });
  }

  #note(delayMs: number): void {
    this.totalMs += delayMs;
    if (delayMs >= sampleEveryMs) this.#trace("brick.paused", { pausedMs: delayMs });
    if (this.#wereLate.push(delayMs >= lateMs) > samplesKept) this.#wereLate.shift();
    const late = this.#wereLate.filter((wasLate) => wasLate).length;
    this.isStarved = this.isStarved ? late > lateSamplesToEnd : late >= lateSamplesToBegin;
  }
}
