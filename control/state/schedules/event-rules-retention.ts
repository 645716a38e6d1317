import { type ClusterState, keptVolume } from "../../../brick/cluster/cluster-state.ts";
import {
  type KeepRule,
  keepText,
  schedulePeriods,
} from "../../../brick/cluster/records/keep-rule.ts";
import { selectorText } from "../../../brick/cluster/records/selectors.ts";
import { durationText, exactDurationText } from "../../../brick/metrics/duration-text.ts";
import type { Command } from "../commands.ts";
import { counted } from "../counted-text.ts";
import type { EventDraft } from "../events.ts";
import { volumesText } from "../snapshots/event-rules-snapshots.ts";
import { selectedVolumes, selectorScheduleById } from "./coverage.ts";
import { snapshotsExpired, snapshotsInGrace } from "./expiry.ts";
import { selectorId } from "./selector-commands.ts";

/** Warns if a new retention costs snapshots, backups or recovery points. The caller gets it too. */
export function retentionEvents(
  before: ClusterState,
  after: ClusterState,
  command: Command,
): EventDraft[] {
  const graceMs = "graceMs" in command ? command.graceMs : undefined;
  const when = graceMs === undefined ? "now" : `in ${durationText(graceMs)}`;
  switch (command.type) {
    case "setSchedule":
      return onVolumes(after, command.uuids, snapshotLoss(before, after, when));
    case "setBackupSchedule": {
      const { uuids, repository, rule } = command;
      const replaced = before.backupSchedules.filter(
        (old) => old.repository === repository && old.uuids.some((uuid) => uuids.includes(uuid)),
      );
      const [loss] = replaced.flatMap(({ keep }) => backupLoss(keep, rule?.keep, when) ?? []);
      const added = uuids.filter((uuid) => !replaced.some((old) => old.uuids.includes(uuid)));
      const resumed = backedUpBy(before, "", repository, added);
      return [
        ...onVolumes(after, uuids, loss),
        ...onVolumes(after, resumed, resumedLoss(resumed, rule?.keep, when)),
      ];
    }
    case "setSelectorSchedule": {
      const { selector, keep, backup } = command;
      const warn = (loss?: string) => warning(selectorText(selector), selector.project, loss);
      if (backup === undefined) return warn(snapshotLoss(before, after, when));
      const id = selectorId(selector);
      const old = selectorScheduleById(before, id, backup.repository);
      if (old !== undefined) return warn(backupLoss(old.keep, keep, when));
      const selected = selectedVolumes(after, selector).map(({ uuid }) => uuid);
      return warn(resumedLoss(backedUpBy(before, id, backup.repository, selected), keep, when));
    }
    case "setJournal": {
      const { uuid, journal } = command;
      if (journal === null || journal.windowMs >= (before.journals[uuid]?.windowMs ?? 0)) return [];
      const loss = `recovery points older than ${exactDurationText(journal.windowMs)} expire ${when}`;
      return onVolumes(after, [uuid], loss);
    }
    default:
      return [];
  }
}

function snapshotLoss(before: ClusterState, after: ClusterState, when: string) {
  const anyway = new Set(snapshotsExpired(before));
  const expired = new Set(snapshotsExpired(after).filter((id) => !anyway.has(id)));
  const waiting = new Set(snapshotsInGrace(before));
  const lost = [
    ...after.snapshots.filter(({ id }) => expired.has(id)),
    ...snapshotsInGrace(after).filter((snapshot) => !waiting.has(snapshot)),
  ];
  if (lost.length === 0) return undefined;
  return `END deletes ${counted(lost.length, "snapshot")} ${when}, back to ${lost[0]!.name}`;
}

/** Only the repository knows which backups there are, so this compares the rules. */
function backupLoss(old: KeepRule | undefined, next: KeepRule | null | undefined, when: string) {
  if (!old || !next) return undefined;
  if (schedulePeriods.every((period) => (next[period] ?? 0) >= (old[period] ?? 0)))
    return undefined;
  return `the backups that only ${keepText(old)} keeps may expire ${when}; to keep them, set that again`;
}

/** Those of the volumes that this schedule has backed up to the repository before. */
function backedUpBy(state: ClusterState, schedule: string, id: string, uuids: readonly string[]) {
  const wanted = new Set(uuids);
  return state.backedUp
    .filter(({ repository, madeBy }) => repository === id && madeBy?.includes(schedule))
    .flatMap(({ uuid }) => (wanted.has(uuid) ? uuid : []));
}

/** A removed schedule leaves its backups, but no rule to compare the new one with. */
function resumedLoss(uuids: readonly string[], keep: KeepRule | null | undefined, when: string) {
  if (uuids.length === 0 || !keep) return undefined;
  return `the backups that this schedule made earlier and ${keepText(keep)} does not keep may expire ${when}`;
}

function onVolumes(state: ClusterState, uuids: readonly string[], loss?: string): EventDraft[] {
  if (loss === undefined) return [];
  const [project, ...others] = new Set(uuids.map((uuid) => keptVolume(state, uuid)?.project));
  return warning(volumesText(state, uuids), others.length === 0 ? project : undefined, loss);
}

function warning(volumes: string, project?: string, loss?: string): EventDraft[] {
  if (loss === undefined) return [];
  const text = `the retention of ${volumes} is shorter: ${loss}`;
  return [{ severity: "warning", kind: "retention_shortened", subject: "cluster", text, project }];
}
