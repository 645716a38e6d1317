import { type Reading, readMultiple } from "./read-number.ts";

const dayMs = 86_400_000;

/** The spellings of each unit, and its length in milliseconds and in months of the calendar. */
const units: readonly (readonly [RegExp, number, number?])[] = [
  [/^(?:s|secs?|seconds?)$/i, 1000],
  [/^(?:m|mins?|minutes?)$/i, 60_000],
  [/^(?:h|hrs?|hours?)$/i, 3_600_000],
  [/^(?:d|days?)$/i, dayMs],
  [/^(?:w|wks?|weeks?)$/i, 7 * dayMs],
  [/^(?:mos?|months?)$/i, 30 * dayMs, 1],
  [/^(?:y|yrs?|years?)$/i, 365 * dayMs, 12],
];

export interface Duration {
  /** The whole length, with 30 days for a month and 365 for a year. */
  readonly ms: number;
  /** The same for counting from a date: whole months of the calendar, and the rest. */
  readonly months: number;
  readonly restMs: number;
}

export const noDuration =
  "is not a duration: write a number above 0 and s, min, h, d, w, mo or y, as in 90min or 2d";

const part = /([\d.,]+)\s*([a-z]+)\s*/gi;

/**
 * Reads "90m", "1.5h", "2 days" or "1 h 30 min". "m" means minutes, but is refused where months are
 * as likely: as a capital, beside years, or in a duration that `isLong`, such as a lock's.
 */
export function readDuration(given: string, { isLong = false } = {}): Reading<Duration> {
  const text = given.trim();
  const parts = text.length > 100 ? [] : [...text.matchAll(part)];
  if (parts.length === 0 || parts.map(([whole]) => whole).join("") !== text) {
    return { fault: noDuration };
  }
  const mayBeMonths = (isLong || /\d\s*[MyY]/.test(text)) && !/\d\s*[hs]/i.test(text);
  const sum = { ms: 0, months: 0, restMs: 0 };
  for (const [, number = "", word = ""] of parts) {
    if (mayBeMonths && /^m$/i.test(word)) {
      return { fault: `is ambiguous: write ${number}min for minutes, or ${number}mo for months` };
    }
    const [, unitMs, unitMonths = 0] = units.find(([spelling]) => spelling.test(word)) ?? [];
    const { value: count, fault } = readMultiple(number, 1, noDuration);
    if (fault !== undefined || unitMs === undefined) return { fault: fault ?? noDuration };
    const ms = Math.round(count * unitMs);
    sum.ms += ms;
    if (unitMonths > 0 && Number.isInteger(count * unitMonths)) sum.months += count * unitMonths;
    else sum.restMs += ms;
  }
  return sum.ms <= 10_000 * 365 * dayMs ? { value: sum } : { fault: noDuration };
}
