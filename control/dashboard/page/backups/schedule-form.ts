import type { InputOf } from "../../../api/client/api-call.ts";
import type { BackupSchedule } from "../../../api/resources/backup-resources.ts";
import { isSameSelector, type Keep, type Selector } from "../snapshots/keep-rules.ts";
import type { Timing } from "../snapshots/timing.ts";

/**
 * What the form for a backup schedule shows, and the one request that makes it so. A value that the
 * user has not edited is that of the schedule which saving would change.
 */

export interface ScheduleEdits {
  readonly volumes: readonly string[];
  /** Absent: the schedule names its `volumes`. */
  readonly selector: Selector | undefined;
  readonly repository: string;
  /** 0 removes the schedule that was opened. */
  readonly everySeconds?: number;
  /** Null: at intervals. */
  readonly timing?: Timing | null;
  readonly keep?: Keep;
}

const daySeconds = 86_400;
const usualKeep: Keep = { daily: 7, weekly: 5, monthly: 12 };

export function scheduleForm(
  edits: ScheduleEdits,
  opened: BackupSchedule | undefined,
  planned: readonly BackupSchedule[],
) {
  const isRemoval = edits.everySeconds === 0;
  const repository = isRemoval ? opened!.repository : edits.repository;
  const volumes = edits.volumes.filter((name) => !isRemoval || opened!.volumes.includes(name));
  const others = planned.filter(
    (schedule) =>
      schedule.repository === repository && keyOf(schedule) !== (opened && keyOf(opened)),
  );
  const overlaps = (schedule: BackupSchedule) =>
    !edits.selector && schedule.volumes.some((name) => volumes.includes(name));
  const overwritten = others.filter((schedule) =>
    schedule.selector ? isSameSelector(schedule.selector, edits.selector) : overlaps(schedule),
  );
  const covering = others.filter((schedule) => schedule.selector && overlaps(schedule));
  const present = opened ?? overwritten[0];
  const everySeconds = edits.everySeconds ?? present?.everySeconds ?? daySeconds;
  const { calendar, timeZone } = (edits.timing === undefined ? present : edits.timing) ?? {};
  const timing = calendar === undefined || isRemoval ? null : { calendar, timeZone };
  // Without an hourly count, only one backup a day would be kept.
  const isOftener =
    edits.everySeconds !== undefined && !isRemoval && !timing && everySeconds < daySeconds;
  const hourly = isOftener && { hourly: Math.min(24, Math.ceil(daySeconds / everySeconds)) };
  const keep = edits.keep ?? { ...hourly, ...(present?.keep ?? usualKeep) };
  const selector = edits.selector && { ...present?.selector, ...edits.selector };
  const shown = { volumes, selector, repository, everySeconds, timing, keep };
  const which = selector ? { selector } : { volumes };
  const replaces = opened && identityOf(opened);
  const request: InputOf<"POST /v1/backup-schedules"> = isRemoval
    ? identityOf(shown)
    : { ...which, repository, ...(timing ?? { everySeconds }), keep, replaces };
  return { shown, request, overwritten, covering };
}

/** The fields by which the API finds a schedule. */
function identityOf({
  volumes,
  selector,
  repository,
}: Pick<BackupSchedule, "volumes" | "selector" | "repository">) {
  if (selector === undefined) return { volumes, repository };
  return { selector: { project: selector.project, label: selector.label }, repository };
}

const keyOf = (schedule: BackupSchedule) => JSON.stringify(identityOf(schedule));
