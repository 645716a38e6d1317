import { assert } from "../../assert.ts";
import { chunkBytesMax } from "../../chunk/key.ts";
import { MiB } from "../../sizes.ts";

/** The bandwidth that a brick spends on copies of chunks. */
export interface CopyRates {
  /**
   * Repair and pinned bricks may always use this, however busy initiators are, so that they end
   * some day.
   */
  readonly floorBytesPerSecond: number;
  /** The most for all copies, while nothing else waits for the log. */
  readonly ceilingBytesPerSecond: number;
  /** The most for copies that only balance; they count towards the ceiling too. */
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
 * The most urgent first. Repair restores lost copies. Then come full copies at the pinned bricks of
 * volumes. Balance only moves chunks, and waits for both and for initiators.
 */
export const copyUrgencies = ["repair", "pin", "balance"] as const;
export type CopyUrgency = (typeof copyUrgencies)[number];

class Allowance {
  readonly #bytesPerSecond: number;
  #bytes = copyBurstBytes;
  #asOfMs: number;

  constructor(bytesPerSecond: number, nowMs: number) {
    assert(bytesPerSecond > 0);
    this.#bytesPerSecond = bytesPerSecond;
    this.#asOfMs = nowMs;
  }

  /** How long until this much may be taken, in whole milliseconds; 0: now. */
  waitMs(nowMs: number, bytes: number): number {
    this.#grow(nowMs);
    return Math.max(0, Math.ceil(((bytes - this.#bytes) / this.#bytesPerSecond) * 1000));
  }

  /** A negative amount gives bytes back. Taking more than there is delays later copies. */
  take(nowMs: number, bytes: number): void {
    this.#grow(nowMs);
    this.#bytes = Math.max(-copyBurstBytes, Math.min(copyBurstBytes, this.#bytes - bytes));
  }

  #grow(nowMs: number): void {
    const grown = (Math.max(0, nowMs - this.#asOfMs) / 1000) * this.#bytesPerSecond;
    this.#asOfMs = nowMs;
    this.#bytes = Math.min(copyBurstBytes, this.#bytes + grown);
  }
}

/** When a brick may make the next copy. It takes a whole chunk's bytes, and returns the rest. */
export class CopyBudget {
  readonly #floor: Allowance;
  readonly #ceiling: Allowance;
  readonly #gentle: Allowance;

  constructor(rates: CopyRates, nowMs: number) {
    assert(rates.floorBytesPerSecond <= rates.ceilingBytesPerSecond);
    this.#floor = new Allowance(rates.floorBytesPerSecond, nowMs);
    this.#ceiling = new Allowance(rates.ceilingBytesPerSecond, nowMs);
    this.#gentle = new Allowance(rates.gentleBytesPerSecond, nowMs);
  }

  /** How long the next copy has to wait; 0: it may begin. */
  waitMs(nowMs: number, urgency: CopyUrgency, logIsQuiet: boolean): number {
    const ceilingMs = this.#ceiling.waitMs(nowMs, chunkBytesMax);
    const floorMs = this.#floor.waitMs(nowMs, chunkBytesMax);
    if (urgency !== "balance") return logIsQuiet ? ceilingMs : Math.max(ceilingMs, floorMs);
    const gentleMs = Math.max(this.#gentle.waitMs(nowMs, chunkBytesMax), ceilingMs);
    return logIsQuiet ? gentleMs : Math.max(gentleMs, busyLookMs);
  }

  take(nowMs: number, urgency: CopyUrgency, bytes: number): void {
    this.#floor.take(nowMs, bytes);
    this.#ceiling.take(nowMs, bytes);
    if (urgency === "balance") this.#gentle.take(nowMs, bytes);
  }
}

/** A copy that waits for a quiet log tries again after this. */
const busyLookMs = 20;
