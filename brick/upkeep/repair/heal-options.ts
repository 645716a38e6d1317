import { MiB } from "../../sizes.ts";

export interface HealOptions {
  /** Damaged chunks that may wait for repair. The next scrub finds the others again. */
  readonly queueKeysMax: number;
  /** The most that this brick fetches to replace damaged chunks. */
  readonly healBytesPerSecond: number;
  /** When a brick that may have the chunk is away, the next try is after this. */
  readonly healRetryMs: number;
  /** Everything stored is verified once in this time, within the two limits below. */
  readonly scrubPeriodMs: number;
  readonly scrubBytesPerSecondMin: number;
  readonly scrubBytesPerSecondMax: number;
  /** After a crash, the scrub repeats at most this much of its work. */
  readonly scrubSaveEveryMs: number;
}

export const healOptionsDefault: HealOptions = {
  queueKeysMax: 4096,
  healBytesPerSecond: 16 * MiB,
  healRetryMs: 10_000,
  scrubPeriodMs: 7 * 24 * 3_600_000,
  scrubBytesPerSecondMin: 1 * MiB,
  scrubBytesPerSecondMax: 16 * MiB,
  scrubSaveEveryMs: 600_000,
};

/** The scrub's speed for a log of this size. */
export function scrubBytesPerSecond(usedBytes: number, options: HealOptions): number {
  const { scrubPeriodMs, scrubBytesPerSecondMin, scrubBytesPerSecondMax } = options;
  const wanted = usedBytes / (scrubPeriodMs / 1000);
  return Math.min(scrubBytesPerSecondMax, Math.max(scrubBytesPerSecondMin, Math.ceil(wanted)));
}
