import { z } from "zod";
import { liveGeneration } from "../../../brick/cluster/branches.ts";
import type { Point } from "../../../brick/cluster/cluster-state.ts";
import { type KeepRule, schedulePeriods } from "../../../brick/cluster/records/keep-rule.ts";
import { durationText } from "../../../brick/metrics/duration-text.ts";

/** Schemas and limits for snapshots, schedules and journals. */

/** The most volumes in one snapshot, as all their I/O replies wait for the slowest volume. */
export const snapshotVolumesMax = 64;
/** The most snapshots that one command may delete. */
export const snapshotIdsMax = 1024;
/** The most snapshots that a schedule may keep for each period (hourly, daily, ...). */
const keptMax = 512;
const second = 1000;
const day = 24 * 3_600 * second;

/** Nobody can undo a lock, so a mistyped year or a wrong clock must not make one last forever. */
export const lockMsMax = 10 * 366 * day;

/** Returns why no snapshot or backup can be locked for this long from now, or null if it can. */
export function wrongLockLength(forMs: number): string | null {
  if (forMs <= 0) return "that time is in the past; give a later one";
  return forMs > lockMsMax ? `a lock lasts at most ${durationText(lockMsMax)}` : null;
}

export const point = z.object({
  branch: z.number().int().min(1).max(Number.MAX_SAFE_INTEGER),
  generation: z
    .number()
    .int()
    .min(1)
    .max(liveGeneration - 1),
}) satisfies z.ZodType<Point>;

const kept = z.number().int().min(1).max(keptMax).optional();

export const keepRule: z.ZodType<KeepRule> = z
  .strictObject({ hourly: kept, daily: kept, weekly: kept, monthly: kept, yearly: kept })
  .refine(
    (keep) => schedulePeriods.some((period) => keep[period] !== undefined),
    "says of no period how many snapshots to keep, as in hourly=48,daily=14",
  );

/** How far back a journal may reach, and the least time between two recovery points. */
export const journalWindowMs = { min: 3_600 * second, max: 30 * day } as const;
export const journalEveryMs = { min: second, max: 3_600 * second } as const;

export const journalRule = z.object({
  /** How far back recovery points are kept. */
  windowMs: z
    .number()
    .int()
    .min(journalWindowMs.min, "must be at least an hour")
    .max(journalWindowMs.max, "must be at most 30 days"),
  /** The minimum interval between two recovery points. */
  everyMs: z
    .number()
    .int()
    .min(journalEveryMs.min, "must be at least a second")
    .max(journalEveryMs.max, "must be at most an hour"),
});
