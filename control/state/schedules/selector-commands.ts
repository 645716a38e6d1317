import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import { blake3 } from "../../../brick/blake3.ts";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import { repositoryById } from "../../../brick/cluster/records/backups.ts";
import { keptCount } from "../../../brick/cluster/records/keep-rule.ts";
import {
  type SelectorSchedule,
  selectorText,
  type VolumeSelector,
} from "../../../brick/cluster/records/selectors.ts";
import { backupEveryMs } from "../backups/backup-schema.ts";
import { type Applied, type CommandFault, done, refuse } from "../command-result.ts";
import {
  addingCommand,
  type CommandIn,
  counter,
  id128,
  plainCommand,
  uuids,
} from "../command-row.ts";
import { counted } from "../counted-text.ts";
import { limits, limitsOfEach } from "../limits/limits.ts";
import { creatorOf, tenantOf } from "../limits/usage.ts";
import { unknownProject } from "../projects/project-commands.ts";
import { keepRule } from "../snapshots/snapshot-schema.ts";
import { projectName, volumeSelector } from "../values.ts";
import {
  queuedVolumes,
  selectedVolumes,
  selectorScheduleById,
  selectorSchedulesOf,
  withoutQueued,
} from "./coverage.ts";
import { endsGrace, graceFrom, graceMs } from "./grace.ts";
import { begunMsWhenSet, calendarField } from "./schedules.ts";

export const selectorCommands = {
  /**
   * Sets the schedule for a project and label, of snapshots or of backups to one repository. A null
   * rule removes it. What it has made stays.
   */
  setSelectorSchedule: addingCommand(setSelectorSchedule, {
    selector: volumeSelector,
    keep: keepRule.nullable(),
    backup: z.object({ repository: id128, everyMs: backupEveryMs }).optional(),
    calendar: calendarField,
    /** The project whose user sets it. */
    project: projectName.optional(),
    graceMs,
  }),
  /** Begins a schedule's period by queuing its volumes, if the last one began at `begunMs`. */
  queueVolumes: plainCommand(queueVolumes, {
    id: id128,
    repository: id128.optional(),
    begunMs: counter,
  }),
  /** Cancels the queued backups to a repository: those of these volumes, or all. */
  unqueueBackups: plainCommand(unqueueBackups, { repository: id128, uuids: uuids.optional() }),
};
type CommandOf<Type> = CommandIn<typeof selectorCommands, Type>;

export function selectorId({ project = "", label = "" }: VolumeSelector): string {
  return blake3(Buffer.from(`${project} ${label}`)).toString("hex", 0, 16);
}

function setSelectorSchedule(
  state: ClusterState,
  { selector, keep, backup, calendar, project, graceMs }: CommandOf<"setSelectorSchedule">,
): Applied {
  const refused = (code: CommandFault["code"], why: string) =>
    refuse(state, code, `cannot change the schedule of ${selectorText(selector)}: ${why}`);
  const isProjectOwned = project !== undefined;
  if (isProjectOwned && selector.project !== project) {
    return refused("forbidden", `project ${project} may select only its own volumes`);
  }
  if (selector.project !== undefined && own(state.projects, selector.project) === undefined) {
    return unknownProject(state, selector.project);
  }
  if (backup !== undefined && repositoryById(state, backup.repository) === undefined) {
    return refused("unknown", `there is no repository ${backup.repository}`);
  }
  const id = selectorId(selector);
  const known = selectorScheduleById(state, id, backup?.repository);
  if (isProjectOwned && known?.isProjectOwned === false) {
    return refused("forbidden", "an admin has set it; ask an admin, or select by another label");
  }
  const others = selectorSchedulesOf(state).filter((schedule) => schedule !== known);
  if (keep === null) {
    if (known === undefined) return refused("no_change", "there is none");
    return done({ ...state, selectorSchedules: others });
  }
  const settings = {
    id,
    selector,
    keep,
    ...(backup && { backup }),
    ...(calendar && { calendar }),
    isProjectOwned,
  };
  const nowMs = state.clusterTimeMs;
  const isSame =
    isDeepStrictEqual(known, { ...known, ...settings }) &&
    isDeepStrictEqual(known?.calendar, calendar);
  if (isSame && !endsGrace(known, nowMs, graceMs)) {
    return refused("no_change", "it has these settings already");
  }
  const [begunMs, queue] = [begunMsWhenSet(state, calendar, known), known?.queue ?? {}];
  const grace = graceFrom(nowMs, graceMs);
  const schedule = { begunMs, queue, ...settings, setMs: state.wallTimeMs, ...grace };
  const full = limitReached(state, others, schedule);
  if (full !== null) return refused("limit", full);
  return done({ ...state, selectorSchedules: [...others, schedule] });
}

function limitReached(
  state: ClusterState,
  others: readonly SelectorSchedule[],
  schedule: SelectorSchedule,
): string | null {
  const ownerOf = ({ isProjectOwned, selector }: SelectorSchedule) =>
    isProjectOwned && selector.project;
  const most = (schedule.isProjectOwned ? limitsOfEach : limits).selectorSchedules.max;
  if (others.filter((other) => ownerOf(other) === ownerOf(schedule)).length >= most) {
    return `the limit is ${most} schedules by project or label; remove one`;
  }
  const { selector, keep } = schedule;
  // A tenant's volumes must not block a schedule for all. Its share bounds their snapshots.
  const paid = selectedVolumes(state, selector).filter(
    (it) => creatorOf(it) === tenantOf(selector),
  );
  const [count, kept] = [paid.length, keptCount(keep)];
  if (schedule.backup !== undefined || count * kept <= limits.snapshots.max) return null;
  return `${counted(count, "volume")} with ${kept} snapshots each are ${count * kept}, and the cluster's limit is ${limits.snapshots.max}; keep fewer`;
}

/** Volumes that are left from the last period stay in front, so a slow schedule starves none. */
function queueVolumes(state: ClusterState, command: CommandOf<"queueVolumes">): Applied {
  const schedule = selectorScheduleById(state, command.id, command.repository);
  if (schedule?.begunMs !== command.begunMs) {
    return refuse(state, "stale", `schedule ${command.id} was removed, or has begun its period`);
  }
  const begunMs = state.wallTimeMs;
  const due = [...queuedVolumes(state, schedule), ...selectedVolumes(state, schedule.selector)];
  const sinceMs = (uuid: string) => Math.min(schedule.queue[uuid] ?? begunMs, begunMs);
  const queue = Object.fromEntries(due.map(({ uuid }) => [uuid, sinceMs(uuid)]));
  const all = selectorSchedulesOf(state);
  const selectorSchedules = all.with(all.indexOf(schedule), { ...schedule, begunMs, queue });
  return done({ ...state, selectorSchedules });
}

function unqueueBackups(state: ClusterState, command: CommandOf<"unqueueBackups">): Applied {
  let after = state;
  for (const schedule of selectorSchedulesOf(state)) {
    if (schedule.backup?.repository !== command.repository) continue;
    after = withoutQueued(after, schedule, command.uuids ?? Object.keys(schedule.queue));
  }
  return after === state ? refuse(state, "no_change", "no such backup is queued") : done(after);
}
