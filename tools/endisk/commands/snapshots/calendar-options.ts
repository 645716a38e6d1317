import type { Command } from "commander";
import type { Schedule } from "../../../../control/api/resources/snapshot-resources.ts";
import { calendarSchema, timeZoneSchema } from "../../../../control/input/read-calendar.ts";
import { timeText } from "../../command-line/health-text.ts";
import { parseOption } from "../../command-line/options.ts";

/** When `snapshot schedule` and `backup schedule` run. */

export interface CalendarOptions {
  at?: string;
  timeZone?: string;
}

export function withCalendarOptions(command: Command): Command {
  return command
    .option("--at <CALENDAR>", 'days and times, as in "daily at 02:00" or "Sunday at 03:30"')
    .option("--time-zone <ZONE>", "that of --at, as in Europe/Berlin (default: this machine's)");
}

/** The fields of the request. Throws a UsageError. */
export function calendarIn({ at, timeZone }: CalendarOptions) {
  if (at === undefined) return {};
  parseOption("--at", at, calendarSchema);
  const zone = timeZone ?? Temporal.Now.timeZoneId();
  return { calendar: at, timeZone: parseOption("--time-zone", zone, timeZoneSchema) };
}

/** The cells "runs" and "next run". A calendar's next run is shown in its own zone. */
export function timingCells(schedule: Omit<Schedule, "keep">, interval: string): string[] {
  const { calendar, timeZone, nextRunAt } = schedule;
  const runs = calendar === undefined ? interval : `${calendar} (${timeZone})`;
  if (nextRunAt === undefined || Date.parse(nextRunAt) <= Date.now()) return [runs, "due now"];
  if (timeZone === undefined || !timeZoneSchema.safeParse(timeZone).success) {
    return [runs, timeText(nextRunAt)];
  }
  const local = Temporal.Instant.from(nextRunAt).toString({ timeZone, smallestUnit: "second" });
  return [runs, local.replace("T", " ")];
}
