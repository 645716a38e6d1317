import type { BrickNumber } from "../sizes.ts";

/** A commit waits at most so many flush times for rounds to end. */
const waitFlushesMax = 2;

/**
 * A log that flushes the first entries of a round (brick/volume/rounds/write-rounds.ts) makes the
 * others wait for a second flush. So once a gateway has announced a round, the next commit waits
 * for its end. It waits for all such gateways: two that took turns would each wait for two flushes.
 */
export class ExpectedRounds {
  /** The gateways whose next round has not ended. One that is late is no longer expected. */
  readonly #open = new Set<BrickNumber>();
  /** The gateways whose round is in the log's queue, and that will send another. */
  readonly #ended = new Set<BrickNumber>();
  #waitingSinceMs: number | null = null;

  get areAnnounced(): boolean {
    return this.#open.size + this.#ended.size > 0;
  }

  /** Call when all entries of the gateway's round are in the log. */
  end(gateway: BrickNumber, isLast: boolean): void {
    this.#open.delete(gateway);
    if (isLast) this.#ended.delete(gateway);
    else this.#ended.add(gateway);
  }

  /** Call when the rounds that have ended need no further commit. */
  expectNext(): void {
    this.#waitingSinceMs = null;
    if (this.#ended.size === 0) return;
    for (const gateway of this.#ended) this.#open.add(gateway);
    this.#ended.clear();
  }

  /** How long a commit that could begin now should wait. It begins at 0 or less. */
  waitMs(nowMs: number, flushMs: number): number {
    if (this.#open.size === 0) return 0;
    this.#waitingSinceMs ??= nowMs;
    const waitMs = this.#waitingSinceMs + waitFlushesMax * flushMs - nowMs;
    if (waitMs <= 0) this.#open.clear();
    return waitMs;
  }
}
