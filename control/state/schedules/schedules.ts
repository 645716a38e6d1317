import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import {
  type Calendar,
  calendarTimesMax,
  lastMonthDay,
  type WithCalendar,
  zonedCalendarText,
} from "../../../brick/cluster/records/calendar.ts";
import {
  type KeepRule,
  keepText,
  type WithGrace,
} from "../../../brick/cluster/records/keep-rule.ts";
import type { SelectorSchedule } from "../../../brick/cluster/records/selectors.ts";
import { exactDurationText } from "../../../brick/metrics/duration-text.ts";

/**
 * The state keeps schedules in three tables: of snapshots and of backups that name their volumes,
 * and of both that select them. Commands write those tables. All other code reads this one type.
 */

interface Common extends WithGrace, WithCalendar {
  readonly keep: KeepRule;
  /** Absent for a schedule of snapshots. With a calendar, `everyMs` is its longest gap. */
  readonly backup?: SelectorSchedule["backup"];
  readonly setMs: number;
  /** The date of the last run, or 0 if there was none. Setting a calendar counts as a run. */
  readonly begunMs: number;
}

/** Its volumes are taken together. Some may be deleted. */
interface NamingSchedule extends Common {
  readonly uuids: readonly string[];
  readonly selector?: undefined;
}

export type Schedule = NamingSchedule | SelectorSchedule;

/** Cached for each immutable table, because some callers ask once for each volume. */
const converted = new WeakMap<object, readonly NamingSchedule[]>();

export function schedulesOf(state: ClusterState): Schedule[] {
  const { schedules, backupSchedules, selectorSchedules = [] } = state;
  return [
    ...converted.getOrInsertComputed(schedules, () =>
      schedules.map(({ takenMs, ...rest }) => ({ ...rest, begunMs: takenMs })),
    ),
    ...converted.getOrInsertComputed(backupSchedules, () =>
      backupSchedules.map(({ repository, everyMs, ...rest }) => {
        return { ...rest, backup: { repository, everyMs } };
      }),
    ),
    ...selectorSchedules,
  ];
}

/** Such as "every 1 h", or null for snapshots that are as frequent as their retention needs. */
export function timingText({ calendar, backup }: Pick<Common, "calendar" | "backup">) {
  if (calendar !== undefined) return zonedCalendarText(calendar);
  return backup === undefined ? null : `every ${exactDurationText(backup.everyMs)}`;
}

/** Such as "daily at 02:00 (UTC), daily=7". */
export function ruleText(schedule: Pick<Common, "calendar" | "backup" | "keep">): string {
  return [timingText(schedule) ?? [], keepText(schedule.keep)].flat().join(", ");
}

function ascending(min: number, max: number, countMax: number) {
  return z
    .array(z.int().min(min).max(max))
    .min(1)
    .max(countMax)
    .refine((all) => all.every((one, at) => at === 0 || one > all[at - 1]!), "must be ascending")
    .readonly();
}

/** The field of the commands that set a schedule. Only the form of the zone's name is checked. */
export const calendarField = z
  .object({
    weekdays: ascending(1, 7, 7).optional(),
    monthDays: ascending(1, lastMonthDay, lastMonthDay).optional(),
    minutes: ascending(0, 24 * 60 - 1, calendarTimesMax),
    timeZone: z.string().regex(/^[\w/:+-]{1,64}$/, "is not the name of a time zone"),
    offsetMinutes: z
      .int()
      .gt(-24 * 60)
      .lt(24 * 60),
  })
  .optional() satisfies z.ZodType<Calendar | undefined>;

/**
 * The `begunMs` of a schedule that is set now. `known` is what it replaces for the same volumes. A
 * new interval begins with a run at once, and a new calendar waits for its first time.
 */
export function begunMsWhenSet(
  { wallTimeMs }: ClusterState,
  calendar: Calendar | undefined,
  known: Pick<Common, "calendar" | "begunMs"> | undefined,
): number {
  const isNew = calendar !== undefined && !isDeepStrictEqual(calendar, known?.calendar);
  return isNew ? wallTimeMs : (known?.begunMs ?? 0);
}
