import {
  type ClusterState,
  keptVolume,
  snapshotById,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { backupPrefix } from "../../../brick/cluster/records/backups.ts";
import { keepText } from "../../../brick/cluster/records/keep-rule.ts";
import { selectorText } from "../../../brick/cluster/records/selectors.ts";
import { durationText, exactDurationText } from "../../../brick/metrics/duration-text.ts";
import type { Command } from "../commands.ts";
import { counted, listText } from "../counted-text.ts";
import type { EventKind } from "../event-kinds.ts";
import type { EventDraft, Severity } from "../events.ts";
import { ruleText, timingText } from "../schedules/schedules.ts";
import { mirrorPrefix } from "../values.ts";

const spaceReason = "; the bricks are nearly full, so the next backup reads the whole volume";

/**
 * Events about snapshots, schedules and journals. The routine work of schedules and journals logs
 * none, or it would flood the log.
 */
export function snapshotEvents(
  before: ClusterState,
  after: ClusterState,
  command: Command,
): EventDraft[] {
  if (command.type === "setSelectorSchedule" && command.backup === undefined) {
    const { selector, keep } = command;
    const runs = command.calendar ? `runs ${timingText(command)}, and ` : "";
    const what = keep === null ? "was removed" : `${runs}keeps ${keepText(keep)}`;
    const text = `the snapshot schedule of ${selectorText(selector)} ${what}`;
    return [{ ...event("schedule_changed", "cluster", text), project: selector.project }];
  }
  const events = draftsOf(before, after, command);
  if (events.length === 0) return events;
  const owners = new Set(uuidsIn(before, command).map((uuid) => keptVolume(before, uuid)?.project));
  // An event that names volumes of several projects is for none of them.
  return events.map((event) => ({
    ...event,
    project: owners.size === 1 ? [...owners][0] : undefined,
  }));
}

/** The volumes that the command concerns. */
function uuidsIn(before: ClusterState, command: Command): readonly string[] {
  if (command.type === "setSchedule") return command.uuids;
  if (command.type === "rollbackVolume" || command.type === "setJournal") return [command.uuid];
  const ids = "ids" in command ? command.ids : "id" in command ? [command.id] : [];
  return ids.flatMap((id) =>
    Object.keys((snapshotById(before, id) ?? before.pendingSnapshots[id]!).volumes),
  );
}

function draftsOf(before: ClusterState, after: ClusterState, command: Command): EventDraft[] {
  switch (command.type) {
    case "endSnapshot": {
      const snapshot = snapshotById(after, command.id);
      const isOwn = [backupPrefix, mirrorPrefix].some((own) => snapshot?.name.startsWith(own));
      if (snapshot === undefined || snapshot.scheduled || isOwn) return [];
      const text = `snapshot ${snapshot.name} taken of ${volumesText(after, Object.keys(snapshot.volumes))}`;
      return [event("snapshot_taken", `snapshot ${snapshot.name}`, text)];
    }
    case "deleteSnapshots": {
      if (command.why === "expired") return [];
      const names = command.ids.map((id) => snapshotById(before, id)!.name);
      const why = command.why === "space" ? spaceReason : "";
      const text = `${counted(names.length, "snapshot")} deleted: ${listText(names)}${why}`;
      return [event("snapshots_deleted", "cluster", text)];
    }
    case "lockSnapshot": {
      const { name, lockedUntilMs } = snapshotById(after, command.id)!;
      const forText = durationText(lockedUntilMs - after.clusterTimeMs);
      const text = `snapshot ${name} cannot be deleted for ${forText}`;
      return [event("snapshot_locked", `snapshot ${name}`, text)];
    }
    case "rollbackVolume": {
      const { name } = volumeByUuid(after, command.uuid)!;
      const undo = snapshotById(after, command.undo)!.name;
      const text = `volume ${name} rolled back; snapshot ${undo} holds its previous content`;
      return [event("volume_rolled_back", `volume ${name}`, text, "warning")];
    }
    case "setSchedule": {
      const { uuids, keep } = command;
      const subject = uuids.length === 1 ? volumesText(after, uuids) : "cluster";
      const what =
        keep === null
          ? "no snapshot schedule"
          : `a snapshot schedule: ${ruleText({ ...command, keep })}`;
      const text = `${volumesText(after, uuids)} ${uuids.length === 1 ? "has" : "have"} ${what}`;
      return [event("schedule_changed", subject, text)];
    }
    case "setJournal": {
      const { name } = volumeByUuid(after, command.uuid)!;
      const fate = after.journals[command.uuid]
        ? `go in ${durationText(command.graceMs!)}`
        : "are gone";
      const text =
        command.journal === null
          ? `volume ${name} has no journal any more, and its recovery points ${fate}`
          : `volume ${name} has a journal of ${exactDurationText(command.journal.windowMs)}`;
      return [event("journal_changed", `volume ${name}`, text)];
    }
    case "trimJournals": {
      if (before.journalSpaceFreed === after.journalSpaceFreed) return [];
      const count = Object.keys(after.journals).filter(
        (uuid) => before.journals[uuid] !== after.journals[uuid],
      ).length;
      const text = `${counted(count, "journal")} shortened, because the bricks are nearly full`;
      return [event("journals_shortened", "cluster", text, "warning")];
    }
    default:
      return [];
  }
}

export function volumesText(state: ClusterState, uuids: readonly string[]): string {
  const nameOf = (uuid: string) => keptVolume(state, uuid)?.name ?? uuid;
  const names = uuids.map(nameOf).sort();
  return `${names.length === 1 ? "volume" : "volumes"} ${listText(names)}`;
}

function event(
  kind: EventKind,
  subject: string,
  text: string,
  severity: Severity = "info",
): EventDraft {
  return { severity, kind, subject, text };
}
