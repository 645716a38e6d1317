import type { Calendar } from "../../brick/cluster/records/calendar.ts";

/**
 * Turns a calendar into instants, by this brick's zone data. No command may depend on the result.
 *
 * Each date and time of day is exactly one instant. A time that the clocks skip is as much later
 * as they jump, and of a time that they repeat the first counts. So no night has two runs or none.
 */

/** The leader asks every second, and a look-up of a zone takes much longer than one of this. */
const lastAnswers = new WeakMap<Calendar, { afterMs: number; runMs: number }>();

/** The first run after `afterMs`. Both are in ms since 1970. */
export function runAfter(calendar: Calendar, afterMs: number): number {
  const known = lastAnswers.get(calendar);
  if (known?.afterMs === afterMs) return known.runMs;
  const runMs = findRunAfter(calendar, afterMs);
  lastAnswers.set(calendar, { afterMs, runMs });
  return runMs;
}

function findRunAfter(calendar: Calendar, afterMs: number): number {
  const timeZone = usableZone(calendar);
  const after = Temporal.Instant.fromEpochMilliseconds(Math.floor(afterMs));
  // A skipped time before midnight falls on the next date, so the search begins a day earlier.
  let date = after.toZonedDateTimeISO(timeZone).toPlainDate().subtract({ days: 1 });
  for (; ; date = date.add({ days: 1 })) {
    if (!isRunDay(calendar, date)) continue;
    const runs = calendar.minutes
      .map((minutes) => date.toPlainDateTime().add({ minutes }).toZonedDateTime(timeZone))
      .map(({ epochMilliseconds }) => epochMilliseconds)
      .filter((runMs) => runMs > afterMs);
    if (runs.length > 0) return Math.min(...runs);
  }
}

function isRunDay({ weekdays, monthDays }: Calendar, date: Temporal.PlainDate): boolean {
  if (monthDays) return monthDays.some((day) => Math.min(day, date.daysInMonth) === date.day);
  return weekdays?.includes(date.dayOfWeek) ?? true;
}

/** The zone's name as the IANA database spells it, or null if this brick does not know it. */
export function knownZone(name: string): string | null {
  try {
    return new Temporal.ZonedDateTime(0n, name).timeZoneId;
  } catch {
    return null;
  }
}

/** A leader whose zone data are older than the zone goes by the stored offset. */
function usableZone({ timeZone, offsetMinutes }: Calendar): string {
  const length = new Temporal.PlainTime().add({ minutes: Math.abs(offsetMinutes) });
  const offset = (offsetMinutes < 0 ? "-" : "+") + length.toString({ smallestUnit: "minute" });
  return knownZone(timeZone) ?? offset;
}
