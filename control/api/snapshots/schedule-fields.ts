import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import {
  calendarText,
  type WithCalendar,
  zonedCalendarText,
} from "../../../brick/cluster/records/calendar.ts";
import type { VolumeSelector } from "../../../brick/cluster/records/selectors.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import {
  type CalendarRule,
  calendarExamples,
  calendarSchema,
  timeZoneSchema,
} from "../../input/read-calendar.ts";
import { nextRunMs } from "../../planning/schedule-planner.ts";
import { type Schedule, schedulesOf } from "../../state/schedules/schedules.ts";
import { selectorId } from "../../state/schedules/selector-commands.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import { about, knownTime } from "../resources/fields.ts";

/** When a schedule of snapshots or of backups runs, in requests and in replies. */

export const calendarInput = {
  calendar: about(calendarSchema.optional(), `when it runs, as in ${calendarExamples}`),
  timeZone: about(timeZoneSchema.optional(), "required with `calendar`, as in Europe/Berlin"),
};

export interface CalendarRequest {
  readonly calendar?: CalendarRule | null | undefined;
  readonly timeZone?: string | undefined;
}

/** The field `calendar` of the command for this request. */
export function calendarIn(admin: Admin, { calendar, timeZone }: CalendarRequest): WithCalendar {
  if (!calendar !== !timeZone) {
    throw new Refusal("invalid", "give `calendar` and `timeZone` together, as in Europe/Berlin");
  }
  if (!calendar || !timeZone) return {};
  if (!hasFeature(admin.state, "calendars")) {
    const why = "schedules by the calendar need feature level 2";
    throw new Refusal("conflict", `${why}: run \`endisk upgrade --finish\` first`);
  }
  // A fixed day, so that the same request in summer is no change.
  const year = new Date(admin.wallMs()).getUTCFullYear();
  const { offsetNanoseconds } = new Temporal.PlainDate(year, 1, 1).toZonedDateTime(timeZone);
  return {
    calendar: { ...calendar, timeZone, offsetMinutes: Math.round(offsetNanoseconds / 6e10) },
  };
}

/** Which schedules a command sets. `repository` is an id, and absent for snapshots. */
interface Target {
  readonly uuids: readonly string[];
  readonly selector: VolumeSelector | null;
  readonly repository?: string;
}

/** A request states the whole schedule. So one that only changes `keep` ends a calendar. */
export function warnOfEndedCalendar(admin: Admin, before: ClusterState, target: Target): void {
  const { uuids, selector, repository } = target;
  const isTarget = (schedule: Schedule) =>
    schedule.selector
      ? selector !== null && schedule.id === selectorId(selector)
      : schedule.uuids.some((uuid) => uuids.includes(uuid));
  const ended = schedulesOf(before)
    .filter((schedule) => schedule.backup?.repository === repository && isTarget(schedule))
    .find(({ calendar }) => calendar)?.calendar;
  if (ended === undefined) return;
  admin.warnings.push(
    `the schedule now runs at intervals, and no longer ${zonedCalendarText(ended)}`,
  );
}

export function timingView(admin: Admin, schedule: Schedule) {
  const { calendar } = schedule;
  return {
    ...(calendar && { calendar: calendarText(calendar), timeZone: calendar.timeZone }),
    nextRunAt: knownTime(nextRunMs(schedule, admin.wallMs())),
  };
}
