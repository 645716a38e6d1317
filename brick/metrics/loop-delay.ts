import type { Clock, TimerHandle } from "../host/host.ts";

/**
 * A brick that gets too little processor time misses leases and elections, and looks to the others
 * like one behind a bad network. Only the brick itself can tell the difference: its timers fire
 * late. So it sets one twice a second, and counts as starved while many of them are late. A single
 * long pause, as when a virtual machine is moved, does not count.
 */

const sampleEveryMs = 500;
/** A turn of the event loop takes a few milliseconds under full load. */
const lateMs = 200;
/** The window of samples: half a minute, if none is late. */
const samplesKept = 60;
/** Starvation begins at the first number of late samples in the window, and ends at the second. */
const lateSamplesToBegin = 8;
const lateSamplesToEnd = 2;

export class LoopDelay {
  /** The sum of all delays. */
  totalMs = 0;
  isStarved = false;
  readonly #clock: Pick<Clock, "after" | "nowMs">;
  readonly #wereLate: boolean[] = [];
  #timer: TimerHandle;

  constructor(clock: Pick<Clock, "after" | "nowMs">) {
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
    if (this.#wereLate.push(delayMs >= lateMs) > samplesKept) this.#wereLate.shift();
    const late = this.#wereLate.filter((wasLate) => wasLate).length;
    this.isStarved = this.isStarved ? late > lateSamplesToEnd : late >= lateSamplesToBegin;
  }
}
