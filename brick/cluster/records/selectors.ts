import { printable } from "../../printable.ts";
import type { WithCalendar } from "./calendar.ts";
import type { KeepRule, WithGrace } from "./keep-rule.ts";
import { hasLabel, type Labels } from "./labels.ts";
import type { Owned } from "./projects.ts";

/**
 * A schedule that names its volumes misses every later one. A selector schedule describes them
 * instead. At the start of each period it queues the volumes that match, and the leader works that
 * queue off. So a volume gets one snapshot or backup per period, however often its labels change.
 *
 * Schedules are independent, and each expires only what it has made. So a volume that leaves a
 * schedule with long retention does not lose that history to another with short retention.
 */

/** A volume with such a label demands a schedule of that kind which selects it by that label. */
export const scheduleKeys = {
  snapshots: "schedule/snapshots",
  backups: "schedule/backups",
} as const;

/** A volume must meet all conditions that are present. An empty selector matches all volumes. */
export interface VolumeSelector extends Owned {
  /** Both are "KEY=VALUE", or "KEY" for any value. */
  readonly label?: string | undefined;
  readonly exceptLabel?: string | undefined;
}

/** Times are by the cluster's date, in ms since 1970. */
export interface SelectorSchedule extends WithGrace, WithCalendar {
  /** A hash of project and label, so a schedule that is set again finds what it made before. */
  readonly id: string;
  readonly selector: VolumeSelector;
  readonly keep: KeepRule;
  /** The repository's id and the period. Absent for a schedule of snapshots. */
  readonly backup?: { readonly repository: string; readonly everyMs: number };
  /** True if the selector's project has set it. Only then may that project change it. */
  readonly isProjectOwned: boolean;
  readonly setMs: number;
  /** When volumes were last queued or the calendar was set, or 0 if never. */
  readonly begunMs: number;
  /** Since when each volume is due, by uuid, oldest first. Some may no longer match. */
  readonly queue: { readonly [uuid: string]: number };
}

export function matchesSelector(
  volume: Owned & { readonly labels?: Labels | undefined },
  { project, label, exceptLabel }: VolumeSelector,
): boolean {
  if (project !== undefined && volume.project !== project) return false;
  return hasLabel(volume, label) && (exceptLabel === undefined || !hasLabel(volume, exceptLabel));
}

/** Such as "all volumes of project shop with label tier=gold". */
export function selectorText({ project, label, exceptLabel }: VolumeSelector): string {
  const conditions = [
    project && `of project ${project}`,
    label && `with label ${label}`,
    exceptLabel && `without label ${exceptLabel}`,
  ];
  return printable(["all volumes", ...conditions.filter(Boolean)].join(" "));
}
