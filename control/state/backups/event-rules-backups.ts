import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { type RepositoryRecord, repositoryById } from "../../../brick/cluster/records/backups.ts";
import { keepText } from "../../../brick/cluster/records/keep-rule.ts";
import { selectorText } from "../../../brick/cluster/records/selectors.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import type { Command, CommandOf } from "../commands.ts";
import { counted } from "../counted-text.ts";
import type { EventDraft } from "../events.ts";
import { timingText } from "../schedules/schedules.ts";
import { volumesText } from "../snapshots/event-rules-snapshots.ts";

/** Events about repositories and backups. */
export function backupEvents(
  before: ClusterState,
  after: ClusterState,
  command: Command,
): EventDraft[] {
  switch (command.type) {
    case "createRepository": {
      const how = command.isEncrypted ? "encrypted" : "not encrypted";
      const text = `repository ${command.name} added at ${command.address}, ${how}`;
      return [onRepository(command, "repository_added", text)];
    }
    case "confirmRepository": {
      const repository = repositoryById(after, command.id)!;
      const text = `the recovery key of repository ${repository.name} was confirmed`;
      return [onRepository(repository, "repository_confirmed", text)];
    }
    case "changeRepository": {
      const repository = repositoryById(after, command.id)!;
      const { name, rateBytes } = repository;
      const rate = rateBytes === 0 ? "no limit" : `${sizeText(rateBytes)}/s at most`;
      const text = `repository ${name} has new credentials or another address, and ${rate}`;
      return [onRepository(repository, "repository_changed", text), ...moveWarnings(name, command)];
    }
    case "noteRepository": {
      const repository = repositoryById(after, command.id)!;
      const { name, damagedCount } = repository;
      if (damagedCount <= repositoryById(before, command.id)!.damagedCount) return [];
      const text = `${counted(damagedCount, "backup")} in repository ${name} found damaged`;
      return [{ ...onRepository(repository, "backups_damaged", text), severity: "warning" }];
    }
    case "forgetRepository": {
      const repository = repositoryById(before, command.id)!;
      const text = `the cluster has forgotten repository ${repository.name}; its backups are kept`;
      return [onRepository(repository, "repository_forgotten", text)];
    }
    case "setBackupSchedule":
      return [scheduleEvent(after, volumesText(after, command.uuids), command)];
    case "setSelectorSchedule": {
      const { selector, keep, backup, calendar } = command;
      if (backup === undefined) return [];
      const rule = keep && { everyMs: backup.everyMs, keep, calendar };
      return [scheduleEvent(after, selectorText(selector), { ...backup, rule })];
    }
    case "noteBackupFault":
      return faultEvents(before, after, command);
    case "skipBackup": {
      const { id, uuid, fault } = command;
      const repository = repositoryById(after, before.backupRuns[id]!.repository)!;
      const text = `backup of ${volumesText(after, [uuid])} to ${repository.name} was abandoned: ${fault}`;
      // A tenant can cause this for each of its volumes, which must not flood the log.
      const isKnown = before.backupsGivenUp?.some((it) => it.uuid === uuid && it.fault === fault);
      if (isKnown && before.backupRuns[id]!.scheduled) return [];
      return [{ ...onRepository(repository, "backup_given_up", text), severity: "warning" }];
    }
    case "endBackup":
      return endEvents(before, after, command);
    default:
      return [];
  }
}

function scheduleEvent(
  state: ClusterState,
  volumes: string,
  { repository: id, rule }: Pick<CommandOf<"setBackupSchedule">, "repository" | "rule">,
): EventDraft {
  const repository = repositoryById(state, id)!;
  const when =
    rule === null
      ? "no longer backed up on a schedule"
      : `backed up ${timingText({ ...rule, backup: { repository: id, ...rule } })}, keeping ${keepText(rule.keep)}`;
  const text = `${volumes} to ${repository.name}: ${when}`;
  return onRepository(repository, "backup_schedule_changed", text);
}

function faultEvents(
  before: ClusterState,
  after: ClusterState,
  { id, fault }: CommandOf<"noteBackupFault">,
): EventDraft[] {
  const was = before.backupRuns[id]!;
  // A run that is already stuck logs no new event when only the reason changes.
  if (was.fault !== "" && fault !== "") return [];
  const repository = repositoryById(after, was.repository)!;
  const what = `backup of ${volumesText(after, was.uuids)} to ${repository.name}`;
  if (fault === "") return [onRepository(repository, "backup_resumed", `${what} has resumed`)];
  const text = `${what} is stuck: ${fault}`;
  return [{ ...onRepository(repository, "backup_stuck", text), severity: "warning" }];
}

/** Routine scheduled runs log no event, or they would flood the log. */
function endEvents(
  before: ClusterState,
  after: ClusterState,
  { id, backups, sentBytes, isCancelled }: CommandOf<"endBackup">,
): EventDraft[] {
  const { repository: to, uuids, scheduled, fault } = before.backupRuns[id]!;
  const repository = repositoryById(after, to)!;
  const what = `backup of ${volumesText(after, uuids)} to ${repository.name}`;
  if (isCancelled) return [onRepository(repository, "backup_given_up", `${what} was cancelled`)];
  if (backups.length === 0) {
    const text = `${what} was abandoned${fault === "" ? "" : `: ${fault}`}`;
    return [{ ...onRepository(repository, "backup_given_up", text), severity: "warning" }];
  }
  const hadBackup = (uuid: string) =>
    before.backedUp.some((backup) => backup.uuid === uuid && backup.repository === to);
  if (scheduled && fault === "" && uuids.every(hadBackup)) return [];
  const text = `${what} is complete: ${sizeText(sentBytes)} sent`;
  return [onRepository(repository, "backup_done", text)];
}

function onRepository(
  { name }: Pick<RepositoryRecord, "name">,
  kind: EventDraft["kind"],
  text: string,
): EventDraft {
  return { severity: "info", kind, subject: `repository ${name}`, text };
}

function moveWarnings(name: string, { found }: CommandOf<"changeRepository">): EventDraft[] {
  const { goneCount = 0, lockedCount = 0 } = found ?? {};
  const losses = [
    goneCount > 0 &&
      `lacks the newest backup of ${counted(goneCount, "volume")}: copy the rest before you delete the old place, and back up again`,
    lockedCount > 0 &&
      `has ${counted(lockedCount, "locked backup")} that its store does not protect: \`endisk backup lock\` says why`,
  ];
  return losses.filter(Boolean).map((loss) => {
    const text = `the new place of repository ${name} ${loss}`;
    return { severity: "warning", kind: "protection_ended", subject: "cluster", text };
  });
}
