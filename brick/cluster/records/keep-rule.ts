import { retentionShiftMs, type WithCalendar } from "./calendar.ts";

/** Retention rules for snapshots and backups. Periods are in UTC, or follow a calendar. */

const hour = 3_600_000;
const day = 24 * hour;
const periodMsMin = {
  hourly: hour,
  daily: day,
  weekly: 7 * day,
  monthly: 28 * day,
  yearly: 365 * day,
};

/** A retention rule says how many hourly, daily, ... snapshots or backups to keep. */
export const schedulePeriods = ["hourly", "daily", "weekly", "monthly", "yearly"] as const;
export type SchedulePeriod = (typeof schedulePeriods)[number];
export type KeepRule = { readonly [Period in SchedulePeriod]?: number | undefined };

/** A scheduled snapshot or backup. */
export interface Aged {
  readonly takenMs: number;
  /** The cluster time when it was taken. Absent if that was at feature level 1. */
  readonly clusterMs?: number | undefined;
}

export interface WithGrace {
  /** After a change, all that was taken before `sinceMs` stays until `untilMs`, in cluster time. */
  readonly grace?: { readonly sinceMs: number; readonly untilMs: number };
}

/**
 * The items that the rule retains: for each kind of period, the newest item in each of the last N
 * periods. Periods without any item are skipped.
 */
export function keptBy<Taken extends { readonly takenMs: number }>(
  rule: KeepRule,
  newestFirst: readonly Taken[],
  shiftMs = 0,
): readonly Taken[] {
  return schedulePeriods.flatMap((period) => {
    const newest = new Map<number, Taken>();
    for (const taken of newestFirst) {
      if (newest.size >= (rule[period] ?? 0)) break;
      const slot = slotOf(period, taken.takenMs + shiftMs);
      if (!newest.has(slot)) newest.set(slot, taken);
    }
    return [...newest.values()];
  });
}

/**
 * The items that a schedule keeps at the cluster time `nowMs`. Dates choose them, but may have
 * jumped. With a true date, the last of N periods is displaced after more than N - 1 periods. So
 * the newest item of a period stays that long in any case, by the cluster's time.
 */
export function retainedBy<Item extends Aged>(
  schedule: WithGrace & WithCalendar & { readonly keep: KeepRule },
  newestFirst: readonly Item[],
  nowMs: number,
): Set<Item> {
  const rule = schedule.keep;
  const changedMs = liveGrace(schedule, nowMs)?.sinceMs ?? 0;
  const shiftMs = retentionShiftMs(schedule);
  const slotAt = (period: SchedulePeriod, { takenMs }: Item) => slotOf(period, takenMs + shiftMs);
  const kept = new Set(keptBy(rule, newestFirst, shiftMs));
  let ageMs = 0;
  for (const [at, item] of newestFirst.entries()) {
    const next = newestFirst[at - 1];
    // Between items that have no cluster time, only their dates tell how much time has passed.
    if (item.clusterMs !== undefined) ageMs = nowMs - item.clusterMs;
    else if (next && next.clusterMs === undefined)
      ageMs += Math.max(0, next.takenMs - item.takenMs);
    const isYoung = (period: SchedulePeriod) =>
      ageMs < ((rule[period] ?? 0) - 1) * periodMsMin[period] &&
      (next === undefined || slotAt(period, next) !== slotAt(period, item));
    if ((item.clusterMs ?? 0) < changedMs || schedulePeriods.some(isYoung)) kept.add(item);
  }
  return kept;
}

export function liveGrace<Period extends { readonly untilMs: number }>(
  record: { readonly grace?: Period } | undefined,
  nowMs: number,
): Period | undefined {
  return record?.grace !== undefined && nowMs < record.grace.untilMs ? record.grace : undefined;
}

/** The most items that the rule retains. */
export function keptCount(rule: KeepRule): number {
  return schedulePeriods.reduce((sum, period) => sum + (rule[period] ?? 0), 0);
}

/** How far back the rule reaches at most, if no period is skipped. */
export function retentionMs(rule: KeepRule): number {
  const ms = { ...periodMsMin, monthly: 31 * day, yearly: 366 * day };
  return Math.max(...schedulePeriods.map((period) => (rule[period] ?? 0) * ms[period]));
}

/** A running number for the hour, day, week (from Monday), month or year that contains `wallMs`. */
function slotOf(period: SchedulePeriod, wallMs: number): number {
  switch (period) {
    case "hourly":
      return Math.floor(wallMs / hour);
    case "daily":
      return Math.floor(wallMs / day);
    case "weekly":
      // Add 3 days so that weeks start on Monday: 1 January 1970 was a Thursday.
      return Math.floor((wallMs / day + 3) / 7);
    case "monthly":
      return monthOf(wallMs);
    case "yearly":
      return Math.floor(monthOf(wallMs) / 12);
  }
}

/** When the hour, day, week, month or year that contains `wallMs` ends. */
export function slotEndMs(period: SchedulePeriod, wallMs: number): number {
  const next = slotOf(period, wallMs) + 1;
  if (period === "monthly") return Date.UTC(1970, next);
  if (period === "yearly") return Date.UTC(1970 + next);
  return next * periodMsMin[period] - (period === "weekly" ? 3 * day : 0);
}

/** The number of whole months between January 1970 and `wallMs`. */
function monthOf(wallMs: number): number {
  let month = Math.floor(wallMs / (31 * day));
  while (Date.UTC(1970, month + 1) <= wallMs) month += 1;
  return month;
}

/** Formats a rule as on the command line, such as "hourly=48,daily=14". */
export function keepText(keep: KeepRule): string {
  const rules = schedulePeriods.filter((period) => keep[period] !== undefined);
  return rules.map((period) => `${period}=${keep[period]}`).join(",");
}
