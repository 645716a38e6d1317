import type { Clock, TimerHandle } from "./platform.ts";

/** A clock whose timers can all be ended at once, so that no part need cancel each of its own. */
export class StoppableClock implements Clock {
  readonly nowMs: Clock["nowMs"];
  readonly wallMs: Clock["wallMs"];
  readonly #clock: Clock;
  #isStopped = false;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.nowMs = () => clock.nowMs();
    this.wallMs = () => clock.wallMs();
  }

  after(delayMs: number, action: () => void): TimerHandle {
    return this.#clock.after(delayMs, () => this.#isStopped || action());
  }

  soon(action: () => void): void {
    this.#clock.soon(() => this.#isStopped || action());
  }

  /** No action runs from now on. What waits for one waits until the process ends. */
  stop(): void {
    this.#isStopped = true;
  }
}
