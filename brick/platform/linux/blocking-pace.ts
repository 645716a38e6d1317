/**
 * Decides whether a disk call should block, or run on a thread. A thread costs two context
 * switches, more than the work itself on a fast disk; but a blocking call holds up everything else.
 * So calls block as long as slow ones have taken only a small share of the time. A fast disk may
 * stall now and then; calls to a disk that is usually slow go to a thread.
 */
export interface BlockingPaceOptions {
  /** The overhead of using a thread. A blocking call faster than this does not count as slow. */
  readonly quickMs: number;
  /**
   * Whether there may have been device I/O since the previous call of this function. A slow call
   * without any was only preempted, which a thread would not have prevented. Defaults to true.
   */
  readonly mayHaveWaited?: () => boolean;
}

/** The share of the time that slow calls may take. */
const lostShareMax = 1 / 50;
/** The cap on the unused budget for slow blocking calls: enough for one stall of the disk. */
const allowanceMsMax = 10;
/** Even after a very slow call, disk calls may run on the main thread again after this long. */
const debtForMsMax = 10_000;

export class BlockingPace {
  readonly #options: BlockingPaceOptions;
  /** The time budget left for slow blocking calls. While it is negative, calls use a thread. */
  #allowanceMs = allowanceMsMax;
  #atMs = 0;

  constructor(options: BlockingPaceOptions) {
    this.#options = options;
  }

  mayBlock(nowMs: number): boolean {
    const earnedMs = (nowMs - this.#atMs) * lostShareMax;
    this.#allowanceMs = Math.min(allowanceMsMax, this.#allowanceMs + earnedMs);
    this.#atMs = nowMs;
    return this.#allowanceMs > 0;
  }

  /** Reports how long a blocking call took. */
  recordCall(elapsedMs: number): void {
    const { quickMs, mayHaveWaited } = this.#options;
    if (elapsedMs <= quickMs || mayHaveWaited?.() === false) return;
    const allowanceMsMin = -debtForMsMax * lostShareMax;
    this.#allowanceMs = Math.max(allowanceMsMin, this.#allowanceMs - (elapsedMs - quickMs));
  }
}
