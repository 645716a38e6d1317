import type { Clock } from "./platform.ts";

/**
 * Lets callers wait for the next change, with a timeout. Timed-out waiters are removed, or they
 * would pile up: without a quorum nothing changes for hours, while commands keep being retried.
 */
export class ChangeWaits {
  readonly #clock: Clock;
  readonly #waiting = new Set<() => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#waiting.size;
  }

  /** Resolves at the next change, or after `delayMs`. */
  next(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      const done = () => {
        timer.cancel();
        this.#waiting.delete(done);
        resolve();
      };
      const timer = this.#clock.after(Math.max(0, delayMs), done);
      this.#waiting.add(done);
    });
  }

  changed(): void {
    for (const done of [...this.#waiting]) done();
  }
}
