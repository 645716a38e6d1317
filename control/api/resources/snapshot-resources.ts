import { z } from "zod";
import { schedulePeriods } from "../../../brick/cluster/keep-rule.ts";
import type { PastSummary, SnapshotSummary } from "../snapshot-api.ts";
import { timeOf } from "./time-text.ts";

/** Snapshots, schedules and journals as the HTTP API shows them. */

const time = z.iso.datetime();
const bytes = z.int().min(0);
const about = <Schema extends z.ZodType>(schema: Schema, description: string) =>
  schema.meta({ description });

export const snapshot = z
  .object({
    id: z.string(),
    name: z.string(),
    takenAt: time,
    volumes: about(z.array(z.string()), "all of them as they were at the same point in time"),
    scheduled: about(z.boolean(), "a schedule took it, and will delete it"),
    lockedUntil: about(time.optional(), "nobody can delete it before"),
    onlyBytes: about(bytes.optional(), "what its deletion would free, before copies"),
  })
  .meta({ id: "Snapshot" });
export type Snapshot = z.infer<typeof snapshot>;

/** How many to keep of each kind of period. */
export const keepCounts = z.partialRecord(z.enum(schedulePeriods), z.int());

export const schedule = z
  .object({
    volumes: about(z.array(z.string()), "they are in one snapshot together"),
    keep: about(keepCounts, "how many snapshots to keep"),
    newestAt: time.optional(),
  })
  .meta({ id: "Schedule" });
export type Schedule = z.infer<typeof schedule>;

export const journal = z
  .object({
    volume: z.string(),
    windowSeconds: about(z.int(), "how far back it is to reach"),
    everySeconds: about(z.int(), "the least time between two recovery points"),
    recoveryPoints: z.int().min(0),
    oldestAt: time.optional(),
    newestAt: time.optional(),
    onlyBytes: about(bytes.optional(), "what its end would free, before copies"),
  })
  .meta({ id: "Journal" });
export type Journal = z.infer<typeof journal>;

export function snapshotOf(summary: SnapshotSummary): Snapshot {
  const { id, name, takenMs, volumes, scheduled, lockedUntilMs, onlyBytes } = summary;
  return {
    id,
    name,
    takenAt: timeOf(takenMs),
    volumes,
    scheduled,
    ...(lockedUntilMs > 0 && { lockedUntil: timeOf(lockedUntilMs) }),
    ...(onlyBytes >= 0 && { onlyBytes }),
  };
}

export function schedulesOf({ schedules }: PastSummary): Schedule[] {
  return schedules.map(({ volumes, keep, takenMs }) => ({
    volumes,
    keep: keepCountsOf(keep),
    ...(takenMs > 0 && { newestAt: timeOf(takenMs) }),
  }));
}

/** "hourly=48,daily=14" as an object. */
export function keepCountsOf(keep: string): Schedule["keep"] {
  const counts = keep.split(",").map((part) => part.split("="));
  return Object.fromEntries(counts.map(([period, count]) => [period, Number(count)]));
}

export function journalsOf({ journals }: PastSummary): Journal[] {
  return journals.map((one) => ({
    volume: one.volume,
    windowSeconds: one.windowMs / 1000,
    everySeconds: one.everyMs / 1000,
    recoveryPoints: one.recoveryPointCount,
    ...(one.oldestMs > 0 && { oldestAt: timeOf(one.oldestMs) }),
    ...(one.newestMs > 0 && { newestAt: timeOf(one.newestMs) }),
    ...(one.onlyBytes >= 0 && { onlyBytes: one.onlyBytes }),
  }));
}
