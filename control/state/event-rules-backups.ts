import { type RepositoryRecord, repositoryById } from "../../brick/cluster/backup-status.ts";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { keepText } from "../../brick/cluster/keep-rule.ts";
import { exactDurationText } from "../../brick/metrics/duration-text.ts";
import { sizeText } from "../../brick/metrics/size-text.ts";
import type { Command, CommandOf } from "./commands.ts";
import { counted } from "./counted-text.ts";
import { volumesText } from "./event-rules-snapshots.ts";
import type { EventDraft } from "./events.ts";

/** Events about repositories and archives. */
export function archiveEvents(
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
      const text = `the recovery key of repository ${repository.name} was typed in again, so it is written down`;
      return [onRepository(repository, "repository_confirmed", text)];
    }
    case "changeRepository": {
      const repository = repositoryById(after, command.id)!;
      const { name, rateBytes } = repository;
      const rate = rateBytes === 0 ? "no limit" : `${sizeText(rateBytes)}/s at most`;
      const text = `repository ${name} has new credentials or another address, and ${rate}`;
      return [onRepository(repository, "repository_changed", text)];
    }
    case "noteRepository": {
      const repository = repositoryById(after, command.id)!;
      const { name, damagedCount } = repository;
      if (damagedCount <= repositoryById(before, command.id)!.damagedCount) return [];
      const text = `${counted(damagedCount, "archive")} in repository ${name} found damaged`;
      return [{ ...onRepository(repository, "archives_damaged", text), severity: "warning" }];
    }
    case "forgetRepository": {
      const repository = repositoryById(before, command.id)!;
      const text = `the cluster has forgotten repository ${repository.name}; what is in it stays`;
      return [onRepository(repository, "repository_forgotten", text)];
    }
    case "setArchiveSchedule": {
      const { uuids, rule } = command;
      const repository = repositoryById(after, command.repository)!;
      const when =
        rule === null
          ? "not archived by themselves any more"
          : `archived every ${exactDurationText(rule.everyMs)}, keeping ${keepText(rule.keep)}`;
      const text = `${volumesText(after, uuids)} to ${repository.name}: ${when}`;
      return [onRepository(repository, "archive_schedule_changed", text)];
    }
    case "noteArchiveFault":
      return faultEvents(before, after, command);
    case "endArchive":
      return endEvents(before, after, command);
    default:
      return [];
  }
}

function faultEvents(
  before: ClusterState,
  after: ClusterState,
  { id, fault }: CommandOf<"noteArchiveFault">,
): EventDraft[] {
  const was = before.archiveRuns[id]!;
  // The same obstacle in other words is no news.
  if (was.fault !== "" && fault !== "") return [];
  const repository = repositoryById(after, was.repository)!;
  const what = `archive of ${volumesText(after, was.uuids)} to ${repository.name}`;
  if (fault === "") return [onRepository(repository, "archive_resumed", `${what} goes on`)];
  const text = `${what} cannot go on: ${fault}`;
  return [{ ...onRepository(repository, "archive_stuck", text), severity: "warning" }];
}

/** A schedule whose runs end well makes no events, or nothing else would be left in the log. */
function endEvents(
  before: ClusterState,
  after: ClusterState,
  { id, archives, sentBytes }: CommandOf<"endArchive">,
): EventDraft[] {
  const { repository: to, uuids, scheduled, fault } = before.archiveRuns[id]!;
  const repository = repositoryById(after, to)!;
  const what = `archive of ${volumesText(after, uuids)} to ${repository.name}`;
  if (archives.length === 0) {
    const text = `${what} was given up${fault === "" ? "" : `: ${fault}`}`;
    return [{ ...onRepository(repository, "archive_given_up", text), severity: "warning" }];
  }
  const hadArchive = (uuid: string) =>
    before.archived.some((archive) => archive.uuid === uuid && archive.repository === to);
  if (scheduled && fault === "" && uuids.every(hadArchive)) return [];
  const text = `${what} is complete: ${sizeText(sentBytes)} sent`;
  return [onRepository(repository, "archive_done", text)];
}

function onRepository(
  { name }: Pick<RepositoryRecord, "name">,
  kind: EventDraft["kind"],
  text: string,
): EventDraft {
  return { severity: "info", kind, subject: `repository ${name}`, text };
}
