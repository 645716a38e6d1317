import { z } from "zod";
import {
  type KeepRule,
  type SchedulePeriod,
  schedulePeriods,
} from "../../../brick/cluster/records/keep-rule.ts";
import { readTime, wallTime } from "../../../control/api/read-time.ts";
import { keepRule } from "../../../control/state/snapshots/snapshot-schema.ts";

/** Times, durations and schedules on the command line. */

const unitsMs: Readonly<Record<string, number>> = {
  s: 1000,
  m: 60_000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 7 * 86_400_000,
};
const durationPart = /(\d{1,7}) ?(min|[smhdw]) ?/g;

/** Parses a duration such as "90m" or "1 h 30 min". Returns null if the text is not one. */
function durationMs(text: string): number | null {
  const parts = [...text.matchAll(durationPart)];
  if (parts.length === 0 || parts.map(([whole]) => whole).join("") !== text) return null;
  return parts.reduce((sum, [, count, unit]) => sum + Number(count) * unitsMs[unit!]!, 0);
}

/** Parses a duration such as "10s", "90m" or "2d". */
export const durationSchema = z.string().transform((text, context) => {
  const ms = durationMs(text);
  if (ms !== null && ms > 0) return ms;
  const message =
    "is not a duration: write a whole number above 0 and s, m, h, d or w, as in 90m or 2d";
  context.addIssue({ code: "custom", message });
  return z.NEVER;
});

const timeHint =
  'is not a time: write "YYYY-MM-DD HH:MM:SS" in local time, with Z behind it for UTC';

/** Builds a parser for times. It accepts milliseconds since 1970, or text that `read` converts. */
function timeSchema(relative: string, read: (text: string) => number | undefined) {
  return z.string().transform((text, context) => {
    const ms = wallTime.safeParse(/^\d{12,15}$/.test(text) ? Number(text) : read(text));
    if (ms.success) return ms.data;
    context.addIssue({ code: "custom", message: `${timeHint}, or ${relative}` });
    return z.NEVER;
  });
}

/** Parses "15m" or "15m ago". Returns null for any other kind of time. */
export function msAgo(text: string): number | null {
  return durationMs(text.replace(/ ago$/, ""));
}

/** Parses a past time: "2026-12-23 21:17:05", "2026-12-23 21:17Z", or "15m" (ago). */
export const pastTimeSchema = timeSchema("how long ago it was, as in 15m", (text) => {
  const agoMs = msAgo(text);
  return agoMs === null ? readTime(text)?.lastMs : Date.now() - agoMs;
});

/** Parses a future time: "2027-02-01", or "30d" (from now). */
export const futureTimeSchema = timeSchema("how long from now, as in 30d", (text) => {
  const inMs = durationMs(text);
  return inMs === null ? readTime(text)?.ms : Date.now() + inMs;
});

/** Parses a retention rule such as "hourly=48,daily=14". */
export const keepSchema = z.string().transform((text, context): KeepRule => {
  const counts: { [Period in SchedulePeriod]?: number } = {};
  let isWellFormed = true;
  for (const part of text.split(",")) {
    const [, word, count] = /^([a-z]+)=(\d{1,6})$/.exec(part.trim()) ?? [];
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
