import type { Schedule } from "../../../api/resources/snapshot-resources.ts";
import { exactText } from "../text/date-time.ts";

/** When a schedule runs, for forms and lists. */

export type Timing = Pick<Schedule, "calendar" | "timeZone">;

export const ownTimeZone = new Intl.DateTimeFormat().resolvedOptions().timeZone;

/** The fields of a request. An empty calendar is none. */
export function timingFields({ calendar = "", timeZone = ownTimeZone }: Timing): Timing {
  return calendar.trim() === "" ? {} : { calendar, timeZone };
}

/** Such as "Sunday at 03:30 (Europe/Berlin)", or null for a schedule that runs at intervals. */
export function calendarText({ calendar, timeZone }: Timing): string | null {
  return calendar === undefined ? null : `${calendar} (${timeZone})`;
}

/** Such as "Next run: Tomorrow, 02:00", in the browser's time zone. */
export function nextRunText({ nextRunAt }: Pick<Schedule, "nextRunAt">, now: Date): string {
  const at = new Date(nextRunAt ?? now);
  return `Next run: ${at <= now ? "due now" : exactText(at, now)}`;
}
