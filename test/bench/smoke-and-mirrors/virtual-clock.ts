import type { Clock, TimerHandle } from "../../../brick/platform/platform.ts";

interface Timer {
  readonly atMs: number;
  action: (() => void) | null;
}

/** Virtual time for code without promises. Timers of the same time run in the order of setting. */
export class VirtualClock implements Clock {
  #nowMs = 0;
  /** Sorted so that the next timer is the last. */
  readonly #timers: Timer[] = [];

  nowMs(): number {
    return this.#nowMs;
  }

  wallMs(): number {
    return Math.floor(this.#nowMs);
  }

  get isIdle(): boolean {
    return this.#timers.every(({ action }) => action === null);
  }

  after(delayMs: number, action: () => void): TimerHandle {
    const timer: Timer = { atMs: this.#nowMs + Math.max(0, delayMs), action };
    let [low, high] = [0, this.#timers.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#timers[middle]!.atMs > timer.atMs) low = middle + 1;
      else high = middle;
    }
    this.#timers.splice(low, 0, timer);
    return {
      cancel: () => {
        timer.action = null;
      },
    };
  }

  soon(action: () => void): void {
    this.after(0, action);
  }

  at(atMs: number, action: () => void): void {
    this.after(atMs - this.#nowMs, action);
  }

  runFor(durationMs: number): void {
    const untilMs = this.#nowMs + durationMs;
    while ((this.#timers.at(-1)?.atMs ?? Infinity) <= untilMs) {
      const { atMs, action } = this.#timers.pop()!;
      this.#nowMs = atMs;
      action?.();
    }
    this.#nowMs = untilMs;
  }
}
