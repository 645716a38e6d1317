import { z } from "zod";
import { schedulePeriods } from "../../../brick/cluster/records/keep-rule.ts";
import { about, bytes, labels, problems, time } from "./fields.ts";

const member = z.object({
  uuid: z.string(),
  name: z.string(),
  sizeBytes: about(bytes, "its size in the snapshot"),
  encrypted: z.boolean(),
  destroyed: about(z.literal(true).optional(), "only its snapshots are left; name it by its uuid"),
});

export const snapshot = z
  .object({
    id: z.string(),
    name: z.string(),
    takenAt: time,
    volumes: about(z.array(z.string()), "all of them as they were at the same point in time"),
    members: about(z.array(member), "the same volumes, for programs"),
    labels,
    scheduled: about(z.boolean(), "it was taken on a schedule, and expires by its retention"),
    lockedUntil: about(time.optional(), "it cannot be deleted before this time"),
    onlyBytes: about(bytes.optional(), "what its deletion would free, before copies"),
    problems,
  })
  .meta({ id: "Snapshot" });
export type Snapshot = z.infer<typeof snapshot>;

/** A retention rule: how many snapshots or backups to keep per period (hourly, daily and so on). */
export const keepCounts = z.partialRecord(z.enum(schedulePeriods), z.int().optional());

export const selector = about(
  z
    .object({ project: z.string(), label: z.string(), exceptLabel: z.string() })
    .partial()
    .optional(),
  "present if the schedule covers all volumes that match, also later ones",
);

/** When a schedule of snapshots or backups runs. */
export const timing = {
  calendar: about(z.string().optional(), 'as in "daily at 02:00"; absent if it runs at intervals'),
  timeZone: about(z.string().optional(), "that of `calendar`"),
  nextRunAt: about(time.optional(), "a time in the past means that the run is due"),
};

export const schedule = z
  .object({
    selector,
    volumes: about(z.array(z.string()), "without a selector, they are in one snapshot together"),
    keep: about(keepCounts, "retention: how many snapshots to keep"),
    ...timing,
    newestAt: time.optional(),
    problems,
  })
  .meta({ id: "Schedule" });
export type Schedule = z.infer<typeof schedule>;

export const journal = z
  .object({
    volume: z.string(),
    windowSeconds: about(
      z.int(),
      "its retention time; 0 if it is turned off, and ends with its grace period",
    ),
    everySeconds: about(z.int(), "the least time between two recovery points"),
    graceEndsAt: about(time.optional(), "until then its former, longer retention holds"),
    recoveryPoints: z.int().min(0),
    oldestAt: time.optional(),
    newestAt: time.optional(),
    onlyBytes: about(bytes.optional(), "what turning it off would free, before copies"),
    problems,
  })
  .meta({ id: "Journal" });
export type Journal = z.infer<typeof journal>;
