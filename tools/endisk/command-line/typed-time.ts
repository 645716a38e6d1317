import { createRequire } from "node:module";
import type * as Chrono from "chrono-node/en";
import { type GivenTime, readTime, wallTime } from "../../../control/api/read-time.ts";
import { noDuration, readDuration } from "../../../control/input/read-duration.ts";
import type { Reading } from "../../../control/input/read-number.ts";

/**
 * Reads times as people type them. They depend on the clock and the time zone of the person's
 * machine, so the command line resolves them, and sends the API a time of RFC 3339. A day without a
 * time of day stands for its start.
 */

type Side = "past" | "future";

const examples = {
  past: '"2027-01-05 14:00", "yesterday 14:00" or "1 hour ago"',
  future: '"2027-02-01", "tomorrow 9:00" or "30 days"',
};

/** A time in whole seconds covers that second, so the result is its last millisecond. */
export function readPastTime(text: string, nowMs: number): Reading<number> {
  return readTypedTime(text.trim(), nowMs, "past");
}

export function readFutureTime(text: string, nowMs: number): Reading<number> {
  return readTypedTime(text.trim(), nowMs, "future");
}

function readTypedTime(text: string, nowMs: number, side: Side): Reading<number> {
  if (/^\d{1,2}[./-]\d{1,2}[./-]|\d\/\d/.test(text)) {
    return { fault: "is ambiguous: write the date as YYYY-MM-DD" };
  }
  const counted = readTimeFromNow(text, nowMs, side);
  if (counted.fault !== undefined && counted.fault !== noDuration) return counted;
  let ms = /^\d{12,15}$/.test(text) ? Number(text) : counted.value;
  if (ms === undefined) {
    const time = /^\d{4}-/.test(text) ? readTime(text) : timeInWords(text, nowMs, side);
    ms = side === "past" ? time?.lastMs : time?.ms;
  }
  if (wallTime.safeParse(ms).success) return { value: ms! };
  return { fault: `is not a time: write it as in ${examples[side]}; add Z or UTC unless local` };
}

/** Reads a duration as the time that far from now. Months and years are those of the calendar. */
export function readTimeFromNow(text: string, nowMs: number, side: Side): Reading<number> {
  const bare = text.replace(side === "past" ? /\sago\s*$/i : /^in\s/i, "");
  const { value, fault } = readDuration(bare, { isLong: side === "future" });
  if (fault !== undefined) return { fault };
  const sign = side === "past" ? -1 : 1;
  return { value: shifted(nowMs, { months: sign * value.months }) + sign * value.restMs };
}

function shifted(ms: number, by: Temporal.DurationLike): number {
  const instant = Temporal.Instant.fromEpochMilliseconds(ms);
  return instant.toZonedDateTimeISO(Temporal.Now.timeZoneId()).add(by).epochMilliseconds;
}

/** Words for which the library would choose an hour or a number. */
const vague = /morning|afternoon|evening|night|weekend|weekday|\b(?:few|several|couple)\b/i;

function timeInWords(text: string, nowMs: number, side: Side): Omit<GivenTime, "hasZone"> | null {
  if (text.length > 100 || vague.test(text)) return null;
  const chrono: typeof Chrono = createRequire(import.meta.url)("chrono-node/en");
  const [found] = chrono.parse(text, new Date(nowMs));
  if (found?.text !== text || found.end) return null;
  const has = (part: Chrono.Component) => found.start.isCertain(part);
  if (!has("day") && !has("weekday") && (has("month") || has("year") || !has("hour"))) return null;
  const date = found.date();
  let ms = has("hour") ? date.getTime() : date.setHours(0, 0, 0, 0);
  // "14:00", "Monday" and "5 January" come round again: take the nearest on the wanted side.
  const sign = side === "past" ? -1 : 1;
  if (Math.sign(ms - nowMs) === -sign && !has("year") && !/\b(?:last|next)\b/i.test(text)) {
    ms = shifted(ms, { [has("day") ? "years" : has("weekday") ? "weeks" : "days"]: sign });
  }
  return { ms, lastMs: has("millisecond") ? ms : ms + 999 };
}
