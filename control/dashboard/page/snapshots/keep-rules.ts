import type { BackupSchedule } from "../../../api/resources/backup-resources.ts";
import type { Journal, Schedule } from "../../../api/resources/snapshot-resources.ts";
import { spanText } from "../text/date-time.ts";
import { capital } from "../text/words.ts";
import { calendarText, nextRunText } from "./timing.ts";

/** Describes a volume's snapshot schedule and journal in words. */

const periods = [
  ["hourly", "Hourly", "hour"],
  ["daily", "daily", "day"],
  ["weekly", "weekly", "week"],
  ["monthly", "monthly", "month"],
  ["yearly", "yearly", "year"],
] as const;

export type Keep = Schedule["keep"];

export const usualKeep: Keep = { hourly: 48, daily: 14 };

export type Selector = NonNullable<Schedule["selector"]>;

/** Project and label identify a schedule. */
export function isSameSelector(a: Selector, b: Selector | undefined): boolean {
  return b !== undefined && a.project === b.project && a.label === b.label;
}

export const keepPeriods = periods.map(([period]) => period);

/** Describes a retention policy, such as "Hourly for 48 hours, daily for 14 days". */
export function keepText(keep: Keep): string {
  const parts = periods.flatMap(([period, word, unit]) => {
    const count = keep[period];
    return count === undefined ? [] : [`${word} for ${count} ${unit}${count === 1 ? "" : "s"}`];
  });
  return capital(parts.join(", "));
}

/** A snapshot schedule in words, without a last full stop. */
export function scheduleText(schedule: Schedule, now: Date): string {
  const calendar = calendarText(schedule);
  return `${calendar ? `Runs ${calendar}. ` : ""}${keepText(schedule.keep)}. ${nextRunText(schedule, now)}`;
}

/** Such as "every 6 h. Daily for 7 days. Next run: Today, 18:00". */
export function backupScheduleText(schedule: BackupSchedule, now: Date): string {
  const when = calendarText(schedule) ?? `every ${spanText(schedule.everySeconds)}`;
  return `${when}. ${keepText(schedule.keep)}. ${nextRunText(schedule, now)}`;
}

export function pastText(schedule: Schedule | null, journal: Journal | null, now: Date): string {
  const snapshots = schedule === null ? "No snapshot schedule" : scheduleText(schedule, now);
  return journal === null || journal.windowSeconds === 0
    ? snapshots
    : `${snapshots}; recovery points for ${spanText(journal.windowSeconds)}`;
}
