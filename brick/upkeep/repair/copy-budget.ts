import { assert } from "../../assert.ts";
import { chunkBytesMax } from "../../chunk/key.ts";
import { MiB } from "../../sizes.ts";

/** The bandwidth that a brick spends on copies of chunks. */
export interface CopyRates {
  /** The rate guaranteed to repair and pinned copies under any host load, so that they finish. */
  readonly floorBytesPerSecond: number;
  /** The limit for all copies together, reached only while the log is otherwise idle. */
  readonly ceilingBytesPerSecond: number;
  /** The limit for rebalancing, which also counts towards the ceiling. */
  readonly gentleBytesPerSecond: number;
}

export const copyRatesDefault: CopyRates = {
  floorBytesPerSecond: 8 * MiB,
  ceilingBytesPerSecond: 64 * MiB,
  gentleBytesPerSecond: 8 * MiB,
};

/** In any time t, at most burst + rate * t is copied. */
export const copyBurstBytes = 1 * MiB;
assert(copyBurstBytes >= chunkBytesMax);

/**
 * In order of priority. Repair restores lost copies. Completing pinned copies comes next.
 * Rebalancing only moves chunks, and yields to both and to host I/O.
 */
export const copyUrgencies = ["repair", "pin", "balance"] as const;
export type CopyUrgency = (typeof copyUrgencies)[number];

class TokenBucket {
  readonly #bytesPerSecond: number;
  #bytes = copyBurstBytes;
  #asOfMs: number;

  constructor(bytesPerSecond: number, nowMs: number) {
    assert(bytesPerSecond > 0);
    this.#bytesPerSecond = bytesPerSecond;
    this.#asOfMs = nowMs;
  }

  /** The whole milliseconds until `bytes` are available; 0 if they are available now. */
  waitMs(nowMs: number, bytes: number): number {
    this.#refill(nowMs);
    return Math.max(0, Math.ceil(((bytes - this.#bytes) / this.#bytesPerSecond) * 1000));
  }

  /** Consumes tokens; a negative amount refunds them. An overdraft delays later copies. */
  take(nowMs: number, bytes: number): void {
    this.#refill(nowMs);
    this.#bytes = Math.max(-copyBurstBytes, Math.min(copyBurstBytes, this.#bytes - bytes));
  }

  #refill(nowMs: number): void {
    const grown = (Math.max(0, nowMs - this.#asOfMs) / 1000) * this.#bytesPerSecond;
    this.#asOfMs = nowMs;
    this.#bytes = Math.min(copyBurstBytes, this.#bytes + grown);
  }
}

/** Rate-limits a brick's chunk copies. A copy reserves a full-size chunk and refunds the rest. */
export class CopyBudget {
  readonly #floor: TokenBucket;
  readonly #ceiling: TokenBucket;
  readonly #gentle: TokenBucket;

  constructor(rates: CopyRates, nowMs: number) {
    assert(rates.floorBytesPerSecond <= rates.ceilingBytesPerSecond);
    this.#floor = new TokenBucket(rates.floorBytesPerSecond, nowMs);
    this.#ceiling = new TokenBucket(rates.ceilingBytesPerSecond, nowMs);
    this.#gentle = new TokenBucket(rates.gentleBytesPerSecond, nowMs);
  }

  /** How long the next copy has to wait; 0 if it may start now. */
  waitMs(nowMs: number, urgency: CopyUrgency, logIsQuiet: boolean): number {
    const ceilingMs = this.#ceiling.waitMs(nowMs, chunkBytesMax);
    const floorMs = this.#floor.waitMs(nowMs, chunkBytesMax);
    if (urgency !== "balance") return logIsQuiet ? ceilingMs : Math.max(ceilingMs, floorMs);
    const gentleMs = Math.max(this.#gentle.waitMs(nowMs, chunkBytesMax), ceilingMs);
    return logIsQuiet ? gentleMs : Math.max(gentleMs, busyRetryMs);
  }

  take(nowMs: number, urgency: CopyUrgency, bytes: number): void {
    this.#floor.take(nowMs, bytes);
    this.#ceiling.take(nowMs, bytes);
    if (urgency === "balance") this.#gentle.take(nowMs, bytes);
  }
}

/** The retry delay for a copy that is waiting for the log to become idle. */
const busyRetryMs = 20;
