import { z } from "zod";
import {
  type KeepRule,
  type SchedulePeriod,
  schedulePeriods,
} from "../../../brick/cluster/records/keep-rule.ts";
import { noDuration, readDuration } from "../../../control/input/read-duration.ts";
import { keepRule } from "../../../control/state/snapshots/snapshot-schema.ts";
import { schemaOf } from "./options.ts";
import { readFutureTime, readPastTime, readTimeFromNow } from "./typed-time.ts";

/** Times, durations and schedules on the command line. */

function durationSchemaOf(options: { isLong: boolean }) {
  return schemaOf((text) => readDuration(text, options))
    .transform(({ ms }) => ms)
    .refine((ms) => ms > 0, noDuration);
}

/** Parses a duration such as "10s", "90m", "1.5h" or "2 days" into milliseconds. */
export const durationSchema = durationSchemaOf({ isLong: false });
/** For a duration that may well be months, such as a lock's. It refuses "6m". */
export const longDurationSchema = durationSchemaOf({ isLong: true });

/** Parses a past time: "2026-12-23 21:17:05", "yesterday 14:00", "1 hour ago" or "15m". */
export const pastTimeSchema = schemaOf((text) => readPastTime(text, Date.now()));

/** Parses a future time: "2027-02-01", "tomorrow 9:00", "in 2 weeks" or "7y". */
export const futureTimeSchema = schemaOf((text) => readFutureTime(text, Date.now()));

/** How long ago a time such as "15m" or "15m ago" is. Returns null for any other kind of time. */
export function msAgo(text: string): number | null {
  const nowMs = Date.now();
  const { value: ms } = readTimeFromNow(text, nowMs, "past");
  return ms === undefined ? null : nowMs - ms;
}

/** Parses a retention rule such as "hourly=48,daily=14". */
export const keepSchema = z.string().transform((text, context): KeepRule => {
  const counts: { [Period in SchedulePeriod]?: number } = {};
  let isWellFormed = true;
  for (const part of text.split(",")) {
    const [, word, count] = /^([a-z]+) ?= ?(\d{1,6})$/.exec(part.trim().toLowerCase()) ?? [];
    const period = schedulePeriods.find((known) => known === word);
    if (period === undefined || counts[period] !== undefined) isWellFormed = false;
    else counts[period] = Number(count);
  }
  const checked = isWellFormed ? keepRule.safeParse(counts) : null;
  if (checked?.success) return checked.data;
  const known = schedulePeriods.join(", ");
  const message = `does not say how many snapshots to keep: write hourly=48,daily=14, with any of ${known}, each from 1 to 512`;
  context.addIssue({ code: "custom", message });
  return z.NEVER;
});
