import { longestGapMs } from "../../../brick/cluster/records/calendar.ts";
import type { KeepRule } from "../../../brick/cluster/records/keep-rule.ts";
import { selectorText, type VolumeSelector } from "../../../brick/cluster/records/selectors.ts";
import { sizeObstacle } from "../../planning/schedule-planner.ts";
import type { CommandOf } from "../../state/commands.ts";
import { selectedVolumes, selectorSchedulesOf, selects } from "../../state/schedules/coverage.ts";
import { selectorId } from "../../state/schedules/selector-commands.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import {
  type CalendarRequest,
  calendarIn,
  warnOfEndedCalendar,
} from "../snapshots/schedule-fields.ts";
import { graceField, selectorIn } from "../snapshots/selectors.ts";
import { freshRepository } from "./repositories.ts";

/** Which schedule is meant: that of these volumes or of this selector, to this repository. */
interface ScheduleChoice {
  readonly volumes?: string[] | undefined;
  readonly selector?: VolumeSelector | undefined;
  readonly repository: string;
}

interface ScheduleRequest extends ScheduleChoice, CalendarRequest {
  readonly everySeconds: number;
  readonly keep?: KeepRule | undefined;
  readonly replaces?: ScheduleChoice | undefined;
}

type ScheduleCommand = CommandOf<"setBackupSchedule" | "setSelectorSchedule">;

/** Sets or removes a schedule of backups. The one that it replaces ends with the same change. */
export async function scheduleBackups(admin: Admin, request: ScheduleRequest): Promise<void> {
  const { everySeconds, replaces } = request;
  const command = await commandOf(admin, request);
  const removal = replaces && (await commandOf(admin, { ...replaces, everySeconds }));
  const before = admin.state;
  const target =
    command.type === "setBackupSchedule"
      ? { ...command, selector: null }
      : { ...command.backup!, selector: command.selector, uuids: [] };
  const chosen = target.selector
    ? selectedVolumes(before, target.selector)
    : target.uuids.map((uuid) => admin.volume(uuid));
  const [oversize] = request.keep ? chosen.flatMap((volume) => sizeObstacle(volume) ?? []) : [];
  if (oversize && !target.selector) {
    throw new Refusal("conflict", `cannot set the backup schedule: ${oversize}`);
  }
  await admin.submitAll([...(removal ? leftOver(removal, command) : []), command]);
  if (oversize) admin.warnings.push(`the schedule skips what it cannot back up: ${oversize}`);
  if (request.keep && !request.calendar) warnOfEndedCalendar(admin, before, target);
  if (command.type !== "setBackupSchedule" || command.rule !== null) return;
  const volumes = Object.values(admin.state.volumes).filter((it) =>
    command.uuids.includes(it.uuid),
  );
  for (const { backup, selector } of selectorSchedulesOf(admin.state)) {
    const covered = volumes.filter((volume) => selects(selector, volume)).map(({ name }) => name);
    if (backup?.repository !== command.repository || covered.length === 0) continue;
    admin.warnings.push(
      `the schedule of ${selectorText(selector)} still backs up ${covered.join(", ")} to ${request.repository}`,
    );
  }
}

async function commandOf(admin: Admin, request: ScheduleRequest): Promise<ScheduleCommand> {
  const { volumes = [], keep = null } = request;
  const selector = selectorIn(admin, request);
  const { id: repository } = await freshRepository(admin, request.repository);
  const uuids = volumes.map((volume) => admin.volume(volume).uuid);
  const timing = calendarIn(admin, request);
  const everyMs = timing.calendar ? longestGapMs(timing.calendar) : 1000 * request.everySeconds;
  const grace = graceField(admin.state);
  return selector === null
    ? {
        type: "setBackupSchedule",
        uuids,
        repository,
        rule: keep && { everyMs, keep, ...timing },
        ...grace,
      }
    : {
        type: "setSelectorSchedule",
        selector,
        keep,
        backup: { repository, everyMs },
        ...timing,
        ...grace,
      };
}

/** The part of a removal that `next` does not set again. The rest keeps its period. */
function leftOver(removal: ScheduleCommand, next: ScheduleCommand): ScheduleCommand[] {
  if (removal.type === "setSelectorSchedule") {
    const isSame =
      next.type === removal.type &&
      next.backup?.repository === removal.backup?.repository &&
      selectorId(next.selector) === selectorId(removal.selector);
    return isSame ? [] : [removal];
  }
  const staying =
    next.type === removal.type && next.repository === removal.repository ? next.uuids : [];
  const uuids = removal.uuids.filter((uuid) => !staying.includes(uuid));
  return uuids.length === 0 ? [] : [{ ...removal, uuids }];
}
