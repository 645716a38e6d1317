import type { BrickNumber } from "../../sizes.ts";
import { ReadQueues } from "./read-queues.ts";

const hedgeMsMin = 20;
const hedgeMsMax = 1000;
const writeHedgeMsMin = 300;
/** After a timeout or a hedged put, a brick is the last choice for this long. */
const slowForMs = 2000;

interface Health {
  /** Mean and mean deviation of answer times, as TCP keeps them (RFC 6298). */
  meanMs: number;
  deviationMs: number;
  slowUntilMs: number;
}

/** Tracks each brick's recent latency, to decide when to hedge a request and which to avoid. */
export class BrickLatency {
  readonly reads = new ReadQueues();
  readonly #bricks = new Map<BrickNumber, Health>();
  readonly #hedgeMsFirst: number;

  constructor(hedgeMsFirst: number) {
    this.#hedgeMsFirst = hedgeMsFirst;
  }

  answered(brick: BrickNumber, elapsedMs: number): void {
    const health = this.#bricks.get(brick);
    if (health === undefined) {
      this.#bricks.set(brick, { meanMs: elapsedMs, deviationMs: elapsedMs / 2, slowUntilMs: 0 });
      return;
    }
    health.deviationMs += (Math.abs(elapsedMs - health.meanMs) - health.deviationMs) / 4;
    health.meanMs += (elapsedMs - health.meanMs) / 8;
    health.slowUntilMs = 0;
  }

  timedOut(brick: BrickNumber, nowMs: number): void {
    const unknown = { meanMs: this.#hedgeMsFirst, deviationMs: 0, slowUntilMs: 0 };
    this.#bricks.getOrInsert(brick, unknown).slowUntilMs = nowMs + slowForMs;
  }

  isSlow(brick: BrickNumber, nowMs: number): boolean {
    return (this.#bricks.get(brick)?.slowUntilMs ?? 0) > nowMs;
  }

  /** How long to wait for this brick before sending a hedged request to another. */
  hedgeAfterMs(brick: BrickNumber): number {
    const health = this.#bricks.get(brick);
    if (health === undefined) return this.#hedgeMsFirst;
    const unusualMs = health.meanMs + 4 * health.deviationMs;
    return Math.min(hedgeMsMax, Math.max(hedgeMsMin, unusualMs, this.#hedgeMsFirst / 4));
  }

  /**
   * The hedging delay for a write. An extra copy takes space permanently and flushes are slow under
   * load, so only a brick that seems to hang is hedged.
   */
  writeHedgeAfterMs(brick: BrickNumber): number {
    return Math.max(writeHedgeMsMin, 4 * this.hedgeAfterMs(brick));
  }
}
