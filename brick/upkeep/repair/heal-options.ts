import { MiB } from "../../sizes.ts";

export interface HealOptions {
  /** The queue limit for damaged chunks. `Refill` finds those that did not fit. */
  readonly queueKeysMax: number;
  /** The rate limit for fetching replacements of damaged chunks. */
  readonly healBytesPerSecond: number;
  /** The retry delay when a brick that may have the chunk is down. */
  readonly healRetryMs: number;
  /** The scrub aims to verify all stored data once per period, or faster at this rate. */
  readonly scrubPeriodMs: number;
  readonly scrubBytesPerSecondMin: number;
  /** After a crash, the scrub repeats at most this much of its work. */
  readonly scrubSaveEveryMs: number;
}

export const healOptionsDefault: HealOptions = {
  queueKeysMax: 4096,
  healBytesPerSecond: 16 * MiB,
  healRetryMs: 10_000,
  scrubPeriodMs: 7 * 24 * 3_600_000,
  scrubBytesPerSecondMin: 1 * MiB,
  scrubSaveEveryMs: 600_000,
};

/** The scrub's rate in bytes per second, for a log that holds `usedBytes`. */
export function scrubBytesPerSecond(usedBytes: number, options: HealOptions): number {
  const wanted = usedBytes / (options.scrubPeriodMs / 1000);
  return Math.max(options.scrubBytesPerSecondMin, Math.ceil(wanted));
}
