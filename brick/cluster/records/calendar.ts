/**
 * A schedule may run at times of day in a time zone. Bricks can have different zone data, so only
 * the leader's planner looks a zone up (control/planning/calendar-runs.ts). All that is here, and
 * all that commands do with a calendar, follows from the stored numbers alone.
 */
export interface Calendar {
  /** Sorted, from 1 for Monday to 7. Without these and `monthDays`, it runs every day. */
  readonly weekdays?: readonly number[] | undefined;
  /** Sorted, from 1 to 31. A month that lacks the day uses its last one. */
  readonly monthDays?: readonly number[] | undefined;
  /** The times of day, in minutes since midnight. Sorted. */
  readonly minutes: readonly number[];
  /** A name of the IANA database, such as "Europe/Berlin". */
  readonly timeZone: string;
  /** The zone's offset from UTC in January of the year in which the schedule was set. */
  readonly offsetMinutes: number;
}

export interface WithCalendar {
  /** It needs feature level 2. Absent if the schedule runs at intervals. */
  readonly calendar?: Calendar | undefined;
}

export const weekdayNames = [
  ...["Monday", "Tuesday", "Wednesday", "Thursday", "Friday"],
  ...["Saturday", "Sunday"],
];
export const lastMonthDay = 31;
export const calendarTimesMax = 24;

const minuteMs = 60_000;
const dayMinutes = 24 * 60;
/** No zone's offset varies by more than this within a year. */
const clockChangeMinutesMax = 120;

/** Such as "Sunday at 03:30". It is valid input. */
export function calendarText(calendar: Pick<Calendar, "weekdays" | "monthDays" | "minutes">) {
  const digits = (count: number) => String(count).padStart(2, "0");
  const times = calendar.minutes.map((at) => `${digits(Math.floor(at / 60))}:${digits(at % 60)}`);
  return `${daysText(calendar)} at ${times.join(", ")}`;
}

function daysText({ weekdays, monthDays }: Pick<Calendar, "weekdays" | "monthDays">): string {
  if (monthDays !== undefined) {
    const days = monthDays.map((day) => (day === lastMonthDay ? "the last day" : `day ${day}`));
    return `monthly on ${days.join(", ")}`;
  }
  if (weekdays === undefined) return "daily";
  if (weekdays.join("") === "12345") return "weekdays";
  return weekdays.map((day) => weekdayNames[day - 1]).join(", ");
}

/** Such as "Sunday at 03:30 (Europe/Berlin)". */
export function zonedCalendarText(calendar: Calendar): string {
  return `${calendarText(calendar)} (${calendar.timeZone})`;
}

/** The longest time between two runs, apart from changes of the clocks. */
export function longestGapMs({ weekdays, monthDays, minutes }: Calendar): number {
  const [days, cycleDays] = monthDays
    ? [monthDays, lastMonthDay]
    : weekdays
      ? [weekdays, 7]
      : [[1], 1];
  const runs = days.flatMap((day) => minutes.map((minute) => day * dayMinutes + minute));
  const gaps = runs.map((run, at) => (runs[at + 1] ?? runs[0]! + cycleDays * dayMinutes) - run);
  return minuteMs * Math.max(...gaps);
}

/**
 * What a retention adds to a date before it asks for its day, week or month. By UTC, a change of
 * the clocks can put the runs of two nights into one day, and only one of them would be kept. So
 * the days of a retention begin a little before the calendar's first time of day.
 */
export function retentionShiftMs({ calendar }: WithCalendar): number {
  if (calendar === undefined) return 0;
  const firstHourMinutes = 60 * Math.floor(calendar.minutes[0]! / 60);
  return minuteMs * (calendar.offsetMinutes - firstHourMinutes + clockChangeMinutesMax);
}
