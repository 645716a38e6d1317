/** Times in the browser's own time zone. `now` is the cluster's clock, not the browser's. */

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
const dayMs = 24 * hourMs;

const clock = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit" });
const clockToSeconds = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const weekday = new Intl.DateTimeFormat("en-GB", { weekday: "short" });
const day = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });
const dayOfYear = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium" });
// Sweden writes dates as ISO 8601 does.
const iso = new Intl.DateTimeFormat("sv-SE", { dateStyle: "short", timeStyle: "medium" });
const wholeDay = new Intl.DateTimeFormat("en-GB", { dateStyle: "full" });

export function clockText(at: Date): string {
  return clock.format(at);
}

export function secondText(at: Date): string {
  return clockToSeconds.format(at);
}

/** Formats a time as "2026-12-24 17:20:05". */
export function isoText(at: Date): string {
  return iso.format(at);
}

/** Counts the calendar days from `at` to `now`, in the browser's time zone. */
function daysBetween(at: Date, now: Date): number {
  const midnight = (date: Date) => new Date(date).setHours(0, 0, 0, 0);
  return Math.round((midnight(now) - midnight(at)) / dayMs);
}

/** Formats a day as "Today", "Yesterday", "Tue", "18 Dec" or "5 Jan 2028". */
export function dayText(at: Date, now: Date): string {
  const days = daysBetween(at, now);
  if (days === 0) return "Today";
  if (days === 1) return "Yesterday";
  if (days === -1) return "Tomorrow";
  if (days > 1 && days < 7) return weekday.format(at);
  return (at.getFullYear() === now.getFullYear() ? day : dayOfYear).format(at);
}

export function wholeDayText(at: Date, now: Date): string {
  const days = daysBetween(at, now);
  return days < 2 ? dayText(at, now) : wholeDay.format(at);
}

/** Formats a time as "7 min ago" within the last hour, and otherwise as "Yesterday, 17:20". */
export function dateTimeText(at: Date, now: Date): string {
  const ago = now.getTime() - at.getTime();
  if (ago < minuteMs) return "Just now";
  if (ago < hourMs) return `${Math.floor(ago / minuteMs)} min ago`;
  return exactText(at, now);
}

/** Formats a time with its day, such as "Today, 17:20". */
export function exactText(at: Date, now: Date): string {
  return `${dayText(at, now)}, ${clockText(at)}`;
}

/** Formats a time to the second, such as "Today, 17:20:05". */
export function momentText(at: Date, now: Date): string {
  return `${dayText(at, now)}, ${secondText(at)}`;
}

/** Formats a time as "17:20" if it is today, and otherwise as "Tue, 17:20". */
export function sinceText(at: Date, now: Date): string {
  return daysBetween(at, now) === 0 ? clockText(at) : exactText(at, now);
}

/** Formats a duration, such as "40 s", "12 min", "3 h 30 min" or "2 days". */
export function spanText(seconds: number): string {
  if (seconds < 60) return `${Math.max(1, Math.round(seconds))} s`;
  const minutes = Math.round(seconds / 60);
  if (minutes < 60) return `${minutes} min`;
  const hours = Math.floor(minutes / 60);
  if (hours >= 48) return `${Math.round(hours / 24)} days`;
  const rest = minutes % 60;
  return rest === 0 || hours >= 10 ? `${hours} h` : `${hours} h ${rest} min`;
}
