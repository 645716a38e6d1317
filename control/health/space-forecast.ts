import type { UsedByDay } from "../history/space-history.ts";
import { dayMs } from "../history/steps.ts";
import { usableFreeBytes } from "../node/brick-stats.ts";
import type { HealthInput } from "./health-input.ts";

/**
 * A straight line through the used space would predict a full cluster after every import. So the
 * forecast counts only growth that repeats. It compares the lowest use of each day, which a daily
 * saw-tooth of snapshots does not raise. It adds up the bricks' changes, so data that move between
 * bricks cancel out, and a brick that begins to keep a history makes no jump.
 */

const weekDays = 7;
/** Growth on few days of the week counts once it has come in so many weeks in a row. */
const recurringWeeks = 3;
/** A forecast further ahead than this says nothing. */
const forecastDaysMax = 3650;

export interface Forecast {
  /** The growth of the used space, with all copies. */
  readonly growthBytesPerDay: number;
  readonly fullInDays: number;
}

const sum = (values: readonly number[]) => values.reduce((total, value) => total + value, 0);
const median = (values: readonly number[]) => values.toSorted((a, b) => a - b)[values.length >> 1]!;

/** Undefined in the first week, and while the used space does not keep growing. */
export function spaceForecast(facts: Pick<HealthInput, "state" | "stats">): Forecast | undefined {
  const reports = [...facts.stats.values()];
  if (reports.length === 0) return undefined;
  const today = Math.floor(median(reports.map(({ wallMs }) => wallMs)) / dayMs);
  const histories = reports.map(({ usedByDay = [] }) =>
    usedByDay.filter(([day]) => day < today).sort(([a], [b]) => a - b),
  );
  if (!histories.some((days) => lowOn(days, today - 1 - weekDays) !== undefined)) return undefined;
  const daysOfWeek = (week: number) =>
    Array.from({ length: weekDays }, (_, back) => today - 1 - week * weekDays - back);
  const weeks = Array.from({ length: recurringWeeks }, (_, week) =>
    daysOfWeek(week).map((day) => sum(histories.map((days) => changeOn(days, day)))),
  );
  const growthBytesPerDay = Math.round(growthOf(weeks));
  if (growthBytesPerDay <= 0) return undefined;

  // The cluster is first full at the top of the saw-tooth, wherever on it the present lies.
  const swingBytes = median(
    daysOfWeek(0).map((day) => sum(histories.map((days) => swingOn(days, day)))),
  );
  const lowBytes = sum(reports.map((it, at) => lowOn(histories[at]!, today) ?? it.usedBytes));
  const aboveLowBytes = Math.max(0, sum(reports.map(({ usedBytes }) => usedBytes)) - lowBytes);
  const freeBytes =
    usableFreeBytes(facts.state, facts.stats) - Math.max(0, swingBytes - aboveLowBytes);
  const fullInDays = Math.max(1, Math.round(freeBytes / growthBytesPerDay));
  return fullInDays > forecastDaysMax ? undefined : { growthBytesPerDay, fullInDays };
}

/** The daily growth, from the daily changes of each week, newest week first. */
function growthOf(weeks: readonly (readonly number[])[]): number {
  // Up to three days of a week may be imports, so no day counts more than twice the usual one.
  const dayBytesMax = 2 * Math.max(0, median(weeks[0]!));
  const steadyBytes = sum(weeks[0]!.map((bytes) => Math.min(bytes, dayBytesMax)));
  return Math.max(steadyBytes, Math.min(...weeks.map(sum))) / weekDays;
}

/** A day on which the brick did not run counts as the day before. */
function lowOn(days: UsedByDay, day: number): number | undefined {
  return days.findLast(([it]) => it <= day)?.[1];
}

function changeOn(days: UsedByDay, day: number): number {
  const beforeBytes = lowOn(days, day - 1);
  return beforeBytes === undefined ? 0 : lowOn(days, day)! - beforeBytes;
}

function swingOn(days: UsedByDay, day: number): number {
  const [, low = 0, high = 0] = days.find(([it]) => it === day) ?? [];
  return high - low;
}
