import { z } from "zod";
import {
  type Calendar,
  calendarTimesMax,
  lastMonthDay,
  weekdayNames,
} from "../../brick/cluster/records/calendar.ts";
import { knownZone } from "../planning/calendar-runs.ts";

/**
 * Reads when a schedule runs: days, and then times of day. The API reads it for all clients.
 *
 *     daily at 02:00                  Mon-Fri 8am, 6:30pm
 *     Sunday at 03:30                 monthly on the 1st and 15th at 04:00
 */

export type CalendarRule = Pick<Calendar, "weekdays" | "monthDays" | "minutes">;

export const calendarExamples =
  '"daily at 02:00", "Sunday at 03:30", "Mon-Fri at 08:00, 18:00" or "monthly on the 1st at 04:00"';

export const calendarSchema = z
  .string()
  .max(500)
  .transform((text, context) => {
    const rule = readCalendar(text);
    if (rule === null)
      context.addIssue(
        `must give days and up to ${calendarTimesMax} times of day, as in ${calendarExamples}`,
      );
    return rule ?? z.NEVER;
  });

export const timeZoneSchema = z
  .string()
  .max(64)
  .transform((text, context) => {
    const zone = knownZone(text.trim());
    if (zone === null) context.addIssue("is not a time zone: write it as in Europe/Berlin, or UTC");
    return zone ?? z.NEVER;
  });

const fillers = new Set(["at", "on", "the", "and", "every", "each", "of"]);
const clockTime = /^(\d{1,2})(?::([0-5]\d))?(am|pm)?$/;
const namedTimes = new Map([
  ["midnight", 0],
  ["noon", 12 * 60],
]);
const namedDays = new Map([
  ["weekday", [1, 2, 3, 4, 5]],
  ["weekend", [6, 7]],
]);

/** Returns null unless every word is understood, and there is a time of day. */
function readCalendar(text: string): CalendarRule | null {
  const words = text
    .toLowerCase()
    .replaceAll(/\s+/g, " ")
    .replaceAll(/ ?(?:-|\.\.) ?| to /g, "-")
    .replaceAll(/ (?=[ap]m\b)/g, "")
    .split(/[ ,]/)
    .filter((word) => word !== "");
  // A bare number is a day of the month before "at". After it, "at 2" could mean two times of day.
  const end = words.findIndex((word) => word === "at" || minutesOf(word) !== null);
  if (end < 0) return null;
  const isMeant = (word: string) => !fillers.has(word);
  // "Every 3 month" is an interval, and must not pass for the third day.
  if (/(?:every|each) \d/.test(words.join(" "))) return null;
  const days = daysOf(words.slice(0, end).filter(isMeant));
  const minutes = sortedSet(words.slice(end).filter(isMeant).map(minutesOf));
  if (days === null || minutes === null || minutes.length > calendarTimesMax) return null;
  return { ...days, minutes };
}

function minutesOf(word: string): number | null {
  const [, hours, minutes, half] = clockTime.exec(word) ?? [];
  if (minutes === undefined && half === undefined) return namedTimes.get(word) ?? null;
  const hour = Number(hours);
  if (half === undefined ? hour > 23 : hour < 1 || hour > 12) return null;
  const ofDay = half === undefined ? hour : (hour % 12) + (half === "pm" ? 12 : 0);
  return 60 * ofDay + Number(minutes ?? 0);
}

function daysOf(words: readonly string[]): Omit<CalendarRule, "minutes"> | null {
  if (/^(?:|daily|day|nightly|night)$/.test(words.join(" "))) return {};
  if (words.some((word) => /^month(?:ly)?$/.test(word))) {
    const days = words.filter((word) => !/^(?:month(?:ly)?|days?)$/.test(word));
    const monthDays = days.length === 0 ? [1] : sortedSet(days.map(monthDayOf));
    return monthDays && { monthDays };
  }
  const named = words.filter((word) => !/^week(?:ly)?$/.test(word));
  const weekdays = sortedSet(named.flatMap(weekdaysOf));
  return weekdays && (weekdays.length === 7 ? {} : { weekdays });
}

function monthDayOf(word: string): number | null {
  if (word === "last") return lastMonthDay;
  const day = word === "first" ? 1 : Number(/^(\d{1,2})(?:st|nd|rd|th)?$/.exec(word)?.[1]);
  return day >= 1 && day <= lastMonthDay ? day : null;
}

/** Reads "sun", "sundays", "weekdays", or a range such as "fri-mon". */
function weekdaysOf(word: string): number[] | null {
  const [first = 0, last = first, ...more] = word.split("-").map((part) => {
    const start = part.replace(/(?<=day)s$/, "");
    return (
      1 + weekdayNames.findIndex((day) => start.length > 2 && day.toLowerCase().startsWith(start))
    );
  });
  if (first === 0 || last === 0 || more.length > 0) {
    return namedDays.get(word.replace(/s$/, "")) ?? null;
  }
  return Array.from(
    { length: ((last - first + 7) % 7) + 1 },
    (_, at) => ((first + at - 1) % 7) + 1,
  );
}

/** Null if there is no number, or one could not be read. */
function sortedSet(numbers: readonly (number | null)[]): number[] | null {
  const known = numbers.filter((number) => number !== null);
  if (known.length === 0 || known.length < numbers.length) return null;
  return [...new Set(known)].sort((a, b) => a - b);
}
