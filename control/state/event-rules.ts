import {
  type ClusterState,
  isRemoved,
  keptVolume,
  type VolumeRecord,
  volumeByUuid,
  volumeNamed,
} from "../../brick/cluster/cluster-state.ts";
import type { InitiatorRecord } from "../../brick/cluster/records/initiator-records.ts";
import { mirrorOf } from "../../brick/cluster/records/mirrors.ts";
import { durationText } from "../../brick/metrics/duration-text.ts";
import { exactSizeText } from "../../brick/metrics/size-text.ts";
import { accountEvents } from "./accounts/event-rules-accounts.ts";
import { backupEvents } from "./backups/event-rules-backups.ts";
import { applySteps } from "./batch.ts";
import { brickEvents } from "./bricks/event-rules-bricks.ts";
import { secretEvents } from "./bricks/event-rules-secret.ts";
import { apply } from "./cluster-machine.ts";
import type { Command, CommandOf } from "./commands.ts";
import { bricksText, counted, limitsText, protectionName } from "./counted-text.ts";
import type { EventKind } from "./event-kinds.ts";
import type { EventDraft, Severity } from "./events.ts";
import { fenceEvents } from "./hosts/fenced-hosts.ts";
import { mirrorEvents } from "./mirrors/event-rules-mirrors.ts";
import { siteEvents } from "./mirrors/event-rules-sites.ts";
import { projectEvents, quotaEvents } from "./projects/event-rules-projects.ts";
import { receiverEvents } from "./receivers/event-rules-receivers.ts";
import { retentionEvents } from "./schedules/event-rules-retention.ts";
import { lossEvents } from "./shards/event-rules-losses.ts";
import { shardEvents } from "./shards/event-rules-shards.ts";
import { snapshotEvents } from "./snapshots/event-rules-snapshots.ts";
import { lastingSnapshots, snapshotsOf } from "./snapshots/snapshot-commands.ts";
import { deletedMax, goneVolume } from "./volumes/deletion-commands.ts";
import { safeguardEvents } from "./volumes/safeguards.ts";

/**
 * Derives a command's events from the states before and after it. It is deterministic, so every
 * brick logs the same events. No event holds a secret.
 */
export function eventsOf(
  before: ClusterState,
  after: ClusterState,
  command: Command,
): EventDraft[] {
  if (before === after) return [];
  if (command.type === "batch") return batchEvents(before, after, command);
  return [
    ...forceEvents(before, command),
    ...brickEvents(before, after, command),
    ...shardEvents(before, after, command),
    ...lossEvents(before, after, command),
    ...levelEvents(before, after),
    ...settingsEvents(command),
    ...secretEvents(before, after, command),
    ...siteEvents(before, after, command),
    ...receiverEvents(before, after),
    ...tokenEvents(before, after, command),
    ...accountEvents(before, after, command),
    ...projectEvents(command),
    ...quotaEvents(before, after),
    ...volumeEvents(before, after, command),
    ...snapshotEvents(before, after, command),
    ...backupEvents(before, after, command),
    ...retentionEvents(before, after, command),
    ...mirrorEvents(before, after, command),
    ...deletionEvents(before, after, command),
    ...safeguardEvents(before, after),
    ...attachmentEvents(before, after),
    ...accessEvents(before, after, command),
    ...fenceEvents(before, after),
    ...sharedNameEvents(command),
    ...unitEvents(before, after, command),
    ...eraseEvents(before, after, command),
  ];
}

/** The events of the steps. A safeguard that one step ends and another replaces is not lost. */
function batchEvents(before: ClusterState, after: ClusterState, batch: CommandOf<"batch">) {
  const ofSteps = applySteps(before, batch, apply)
    .changes.flatMap((change) => eventsOf(change.before, change.after, change.step))
    .filter(({ kind }) => kind !== "protection_ended");
  return [...ofSteps, ...safeguardEvents(before, after)];
}

/** The event for a new Raft leader. `before` is the previous leader, or 0 if none was known. */
export function leaderEvent(before: number, leader: number): EventDraft {
  const instead = before === 0 ? "" : `, after brick ${before}`;
  const text = `brick ${leader} leads the control plane now${instead}`;
  return { severity: "info", kind: "leader_elected", subject: "cluster", text };
}

function levelEvents(before: ClusterState, after: ClusterState): EventDraft[] {
  if (before.level === after.level) return [];
  const text = `every brick supports feature level ${after.level}: the cluster uses it from now on`;
  return [{ severity: "info", kind: "level_raised", subject: "cluster", text }];
}

function settingsEvents(command: Command): EventDraft[] {
  if (command.type !== "setSettings") return [];
  const { backgroundPercent: percent, lostAfterSeconds: seconds, balanceVolumes } = command;
  const changes = [
    percent && `background work gets ${percent} % of a brick's time`,
    seconds && `a brick counts as lost after ${durationText(1000 * seconds)}`,
    seconds === null && "a brick that is down gets the default waits",
    balanceVolumes !== undefined && `volume balancing is ${balanceVolumes ? "on" : "off"}`,
  ];
  const text = `from now on ${changes.filter(Boolean).join(", and ")}`;
  return [{ severity: "info", kind: "settings_changed", subject: "cluster", text }];
}

function forceEvents(before: ClusterState, command: Command): EventDraft[] {
  if (command.type === "expelBricks") {
    const lost = command.bricks.filter(
      (number) => before.bricks[number] && !isRemoved(before, number),
    );
    const text = `the quorum was forced: the cluster continues without ${bricksText(lost)}`;
    return [{ severity: "critical", kind: "quorum_forced", subject: "cluster", text }];
  }
  if (command.type !== "noteExpelled") return [];
  const subject = `brick ${command.number}`;
  const text = `${subject} has run again, though it was removed when the quorum was forced`;
  return [{ severity: "critical", kind: "split_brain", subject, text }];
}

function sharedNameEvents(command: Command): EventDraft[] {
  if (command.type !== "noteSharedName") return [];
  const { initiator, oldAddress, newAddress } = command;
  const text = `host ${initiator} logged in from ${newAddress}, which ended its session from ${oldAddress}: if these are two machines, give each its own initiator name`;
  const subject = `host ${initiator}`;
  return [{ severity: "warning", kind: "initiator_name_shared", subject, text }];
}

function tokenEvents(before: ClusterState, after: ClusterState, command: Command): EventDraft[] {
  if (command.type !== "addJoinToken" || before.joinTokens === after.joinTokens) return [];
  const { uses = 1 } = command;
  const text = `a join token was created for ${uses === 1 ? "one brick" : `${uses} bricks`}`;
  return [{ severity: "info", kind: "token_made", subject: "cluster", text }];
}

function volumeEvents(before: ClusterState, after: ClusterState, command: Command): EventDraft[] {
  if (before.volumes === after.volumes) return [];
  const events: EventDraft[] = [];
  for (const volume of Object.values(after.volumes)) {
    if (volumeNamed(before, volume.name) === volume) continue;
    const old = volumeByUuid(before, volume.uuid);
    if (before.deleted[volume.uuid] !== undefined) {
      const { name } = before.deleted[volume.uuid]!;
      const as = name === volume.name ? "" : ` as ${volume.name}`;
      events.push(onVolume(volume, "volume_restored", `deleted volume ${name} is restored${as}`));
    } else if (old === undefined) {
      const size = `${exactSizeText(volume.sizeBytes)} in ${protectionName(volume)}`;
      const from = command.type === "cloneVolume" && keptVolume(after, command.from.uuid);
      const how = from
        ? `created as a clone of ${from.project === volume.project ? `volume ${from.name}` : "a volume outside its project"}`
        : volume.restore === undefined
          ? "created"
          : `created from backup ${volume.restore.digest.slice(0, 8)}`;
      events.push(onVolume(volume, "volume_created", `volume ${volume.name} ${how}: ${size}`));
    } else events.push(...changedVolume(old, volume));
  }
  return events;
}

function deletionEvents(before: ClusterState, after: ClusterState, command: Command): EventDraft[] {
  if (command.type !== "deleteVolume" && command.type !== "destroyVolume") return [];
  const events: EventDraft[] = [];
  for (const volume of Object.values(before.volumes)) {
    if (volumeNamed(after, volume.name) !== undefined) continue;
    const record = after.deleted[volume.uuid];
    const fate =
      record === undefined
        ? " and destroyed"
        : `; it can be restored for ${durationText(record.expiresMs - record.deletedMs)}`;
    const count = snapshotsOf(after, volume.uuid).length;
    const kept = keptText(after, volume.uuid);
    const what = count === 0 || kept ? "" : ` with ${counted(count, "snapshot")}`;
    const text = `volume ${volume.name} deleted${what}${fate}${kept}`;
    events.push(onVolume(volume, "volume_deleted", text));
  }
  for (const volume of Object.values(before.deleted)) {
    if (after.deleted[volume.uuid] !== undefined) continue;
    const why = command.type === "deleteVolume" ? "limit" : command.why;
    const text = `deleted volume ${volume.name} is destroyed${destroyedBecause[why]}${keptText(after, volume.uuid)}`;
    const severity = why === "asked" || why === "expired" ? "info" : "warning";
    events.push(onVolume(volume, "volume_destroyed", text, severity));
  }
  return events;
}

function keptText(state: ClusterState, uuid: string): string {
  const count = goneVolume(state, uuid) ? lastingSnapshots(state, uuid).length : 0;
  return count === 0 ? "" : `; END keeps its ${counted(count, "snapshot")}`;
}

const destroyedBecause = {
  asked: "",
  expired: ": its retention has expired",
  quota: " early, because its project has nearly used up its quota",
  space: " early, because the bricks are nearly full",
  limit: ` early, because more than ${deletedMax} volumes were deleted`,
} as const;

function changedVolume(old: VolumeRecord, volume: VolumeRecord): EventDraft[] {
  const { name } = volume;
  const events: EventDraft[] = [];
  if (old.name !== name) {
    events.push(onVolume(volume, "volume_renamed", `volume ${old.name} is renamed to ${name}`));
  }
  if (old.sizeBytes !== volume.sizeBytes) {
    const text = `volume ${name} resized from ${exactSizeText(old.sizeBytes)} to ${exactSizeText(volume.sizeBytes)}`;
    events.push(onVolume(volume, "volume_resized", text));
  }
  if (old.deviceClass !== volume.deviceClass) {
    const text = `volume ${name} prefers ${volume.deviceClass ?? "no device class"} (before: ${old.deviceClass ?? "none"})`;
    events.push(onVolume(volume, "volume_protected", text));
  }
  if (
    protectionName(old) !== protectionName(volume) &&
    [old, volume].some(({ dataFragments, compress }) => dataFragments ?? compress)
  ) {
    const text = `volume ${name} keeps its cold data in ${protectionName(volume)} (before: ${protectionName(old)})`;
    events.push(onVolume(volume, "volume_protected", text));
  } else if (old.copies !== volume.copies) {
    const text = `volume ${name} keeps its data on ${counted(volume.copies, "brick")} instead of ${old.copies}`;
    events.push(onVolume(volume, "volume_protected", text));
  } else if (old.copiesMade !== undefined && volume.copiesMade === undefined) {
    const text = `all data of volume ${name} is on ${counted(volume.copies, "brick")} now`;
    events.push(onVolume(volume, "copies_made", text));
  }
  if (old.pin !== volume.pin) {
    const text =
      volume.pin === undefined
        ? `volume ${name} no longer has a pinned copy on brick ${old.pin}`
        : `volume ${name} is now pinned to brick ${volume.pin}`;
    events.push(onVolume(volume, "pin_changed", text));
  }
  if (old.limits !== volume.limits) {
    const now = volume.limits ? `is limited to ${limitsText(volume.limits)}` : "has no limits now";
    events.push(onVolume(volume, "limits_changed", `volume ${name} ${now}`));
  }
  if (old.restore !== undefined && volume.restore === undefined) {
    const from = `restored from backup ${old.restore.digest.slice(0, 8)}`;
    const text = old.restore.isLossAccepted
      ? `volume ${name} is ${from}, without any parts that were still damaged`
      : `volume ${name} is fully ${from}`;
    events.push(onVolume(volume, "backup_restored", text));
  }
  if (old.open !== volume.open) {
    const text = volume.open
      ? `volume ${name} is open to all hosts, without authentication`
      : `volume ${name} is no longer open to all hosts`;
    events.push(onVolume(volume, "access_changed", text));
  }
  if (!old.loopback && volume.loopback) {
    const text = `volume ${name} is open at loopback portals`;
    events.push(onVolume(volume, "access_changed", text));
  }
  if (old.access === volume.access) return events;
  for (const [initiator, { id, lun, exclusive, readOnly }] of Object.entries(volume.access)) {
    const was = old.access[initiator];
    if (was !== undefined && was.id === id && was.lun === lun) continue;
    const as = lun === null ? "" : ` as LUN ${lun}`;
    const how = `${exclusive ? ", exclusive" : ""}${readOnly ? ", read-only" : ""}`;
    const text = `volume ${name} allowed to ${initiator}${as}${how}`;
    events.push(onVolume(volume, "access_changed", text));
  }
  for (const initiator of Object.keys(old.access)) {
    if (volume.access[initiator] !== undefined) continue;
    const text = `volume ${name} denied to ${initiator}`;
    events.push(onVolume(volume, "access_changed", text));
  }
  return events;
}

function attachmentEvents(before: ClusterState, after: ClusterState): EventDraft[] {
  if (before.attachments === after.attachments) return [];
  const events: EventDraft[] = [];
  for (const volume of Object.values(after.volumes)) {
    const old = before.attachments[volume.uuid];
    const now = after.attachments[volume.uuid];
    if (old === now) continue;
    // The volumes of a mirror move together, and an event for each would flush the log.
    const mirror = mirrorOf(after, volume.uuid);
    if (mirror !== undefined && mirror.members[0]!.uuid !== volume.uuid) continue;
    const subject = mirror === undefined ? `volume ${volume.name}` : `mirror ${mirror.name}`;
    const note = (kind: EventKind, text: string) =>
      events.push({ severity: "info", kind, subject, text: `${subject} ${text}` });
    if (now === undefined) note("volume_detached", `is no longer served by brick ${old!.brick}`);
    else if (old === undefined) note("volume_attached", `is served by brick ${now.brick} now`);
    else if (old.brick !== now.brick)
      note("volume_moved", `is served by brick ${now.brick} now, instead of brick ${old.brick}`);
  }
  return events;
}

function accessEvents(before: ClusterState, after: ClusterState, command: Command): EventDraft[] {
  switch (command.type) {
    case "setInitiator": {
      if (before.initiators === after.initiators) return [];
      const { name, chap } = command;
      const done = before.initiators[name] === undefined ? "added" : "replaced";
      const how = chap === null ? "without CHAP" : "with CHAP";
      return [onInitiator(after.initiators[name]!, `host ${name} ${done}, ${how}`)];
    }
    case "addAttachToken": {
      const volume = volumeByUuid(after, command.uuid)!;
      const text = `an attach token was created for one host of volume ${volume.name}`;
      return [onVolume(volume, "token_made", text)];
    }
    case "useAttachToken":
      return [
        onInitiator(after.initiators[command.name]!, `host ${command.name} added, with CHAP`),
      ];
    case "removeInitiator":
      return [onInitiator(before.initiators[command.name]!, `host ${command.name} removed`)];
    case "setDiscoveryChap": {
      const done = command.chap === null ? "no" : "new";
      const text = `discovery has ${done} credentials of its own`;
      return [{ severity: "info", kind: "access_changed", subject: "discovery", text }];
    }
    default:
      return [];
  }
}

function unitEvents(before: ClusterState, after: ClusterState, command: Command): EventDraft[] {
  if (command.type !== "changeUnit") return [];
  const old = before.units[command.uuid];
  const now = after.units[command.uuid];
  const volume = volumeByUuid(after, command.uuid);
  if (volume === undefined || now === undefined || old === now) return [];
  const described = unitChangeText(command, volume.name);
  const events = described === null ? [] : [onVolume(volume, described.kind, described.text)];
  const was = old?.sanitize?.state;
  const is = now.sanitize?.state;
  if (was === is) return events;
  const kind = is === "running" ? "sanitize_begun" : "sanitize_ended";
  if (is === "running") {
    events.push(onVolume(volume, kind, `volume ${volume.name} is being sanitized`, "warning"));
  } else if (is === "failed") {
    events.push(onVolume(volume, kind, `sanitizing volume ${volume.name} failed`, "critical"));
  } else if (was === "running") {
    events.push(onVolume(volume, kind, `volume ${volume.name} is sanitized`));
  }
  return events;
}

/** Events of a cryptographic erase: the old key is retired, and later deleted from all bricks. */
function eraseEvents(before: ClusterState, after: ClusterState, command: Command): EventDraft[] {
  if (command.type !== "rekeyVolume" && command.type !== "changeUnit") return [];
  const { uuid } = command;
  const volume = volumeByUuid(after, uuid);
  if (volume === undefined) return [];
  const { name } = volume;
  const was = before.units[uuid]?.sanitize ?? null;
  const is = after.units[uuid]?.sanitize ?? null;
  if (was?.retiredKey === undefined && is?.retiredKey !== undefined) {
    const text = `volume ${name} has a new key: its old one is destroyed, and what was written with it is lost permanently`;
    return [onVolume(volume, "key_retired", text, "warning")];
  }
  if (was?.retiredKey === undefined || is !== null) return [];
  const text = `no brick of the cluster has the old key of volume ${name} any more`;
  return [onVolume(volume, "key_destroyed", text)];
}

function unitChangeText(
  { change }: CommandOf<"changeUnit">,
  volume: string,
): { kind: EventKind; text: string } | null {
  switch (change.type) {
    case "reset":
      return { kind: "unit_reset", text: `volume ${volume} reset by ${hostOf(change.nexus)}` };
    case "clearTaskSet": {
      const text = `all commands of volume ${volume} aborted by ${hostOf(change.nexus)}`;
      return { kind: "tasks_cleared", text };
    }
    case "reserveOut": {
      const { action } = change;
      if (action !== "preempt" && action !== "preemptAndAbort" && action !== "clear") return null;
      const done = action === "clear" ? "cleared" : "preempted";
      const text = `reservations of volume ${volume} ${done} by ${hostOf(change.nexus)}`;
      return { kind: "reservations_preempted", text };
    }
    default:
      return null;
  }
}

/** The initiator's name, without the ISID of its session. */
function hostOf({ initiatorPort }: { readonly initiatorPort: string }): string {
  return initiatorPort.replace(/,i,0x[0-9a-f]+$/i, "");
}

function onVolume(
  { name, project }: VolumeRecord,
  kind: EventKind,
  text: string,
  severity: Severity = "info",
): EventDraft {
  return { severity, kind, subject: `volume ${name}`, text, project };
}

function onInitiator({ name, project }: InitiatorRecord, text: string): EventDraft {
  return { severity: "info", kind: "access_changed", subject: `host ${name}`, text, project };
}
