import type { ReservationKind } from "../../brick/logical-unit/conflicts.ts";
import { initiatorNameOf } from "../../brick/logical-unit/iscsi-name.ts";
import {
  concernsNexus,
  type NexusId,
  sameNexus,
  type UnitCondition,
  type UnitNotice,
  type UnitRecord,
} from "../../brick/logical-unit/unit-record.ts";
import type { Hold } from "../../brick/volume/holds.ts";
import type { Volume, VolumePort } from "../../brick/volume/volume.ts";
import { conditionCheckCommands, unitAttentionsMax } from "../wire/limits.ts";
import { blockBytes } from "./cdb.ts";
import { type Question, type Sense, sense } from "./sense.ts";
import { softThreshold } from "./space-threshold.ts";

/** A volume as a direct-access block device, shared by all sessions that are logged in to it. */
export interface LogicalUnit {
  readonly volume: Volume;
  /** iSCSI name of the target that has this unit as LUN 0. */
  targetName: string;
  /** Relative target port identifier and portal group: the brick's number. */
  readonly portalGroupTag: number;
  readonly nexuses: Set<Nexus>;
  /** The sequence number of the next cluster-wide event, such as a reset, to apply here. */
  noticeNext: number;
  /** The size and ports last reported to initiators. A change raises a unit attention. */
  reportedSizeBytes: number;
  reportedPorts: readonly VolumePort[];
  /** Whether free space was below the soft threshold at the last check. */
  spaceIsLow: boolean;
  /** Commands since ports and free space were last checked. */
  commandsSinceCheck: number;
}

/** One I_T nexus at one logical unit. */
export interface Nexus {
  readonly id: NexusId;
  /** The initiator's iSCSI name. */
  readonly host: string;
  /** The id of the grant that admitted it. Undefined while its host has none. */
  grantId: number | undefined;
  /** Set if that grant is read-only. */
  readonly isReadOnly: boolean;
  /** What the session has queried at any unit, such as port groups or mode pages. */
  readonly questionsAsked: Set<Question>;
  /** Unit attentions not yet reported to the initiator, oldest first. */
  readonly attentions: Sense[];
  /** EXTENDED COPY operations whose status can be queried, by list identifier. */
  readonly copies: Map<number, CopyProgress>;
  /** What makes its session a holder of the volume. Absent without a session. */
  hold?: Hold;
}

/** A logical unit that a session may use, and the session's nexus there. */
export interface AttachedUnit {
  readonly unit: LogicalUnit;
  readonly nexus: Nexus;
}

export function makeLogicalUnit(options: {
  volume: Volume;
  targetName: string;
  portalGroupTag: number;
}): LogicalUnit {
  return {
    ...options,
    nexuses: new Set(),
    noticeNext: options.volume.unit().noticeNext,
    reportedSizeBytes: options.volume.info.sizeBytes,
    reportedPorts: options.volume.ports(),
    spaceIsLow: softThreshold(options.volume.space()).crossed,
    commandsSinceCheck: 0,
  };
}

/** SPC-4 §7.6.4.6: the iSCSI TransportID of an initiator port. `isid`: 12 hex digits. */
export function initiatorPortOf(port: { initiatorName: string; isid: string }): string {
  return `${port.initiatorName},i,0x${port.isid}`;
}

/** Adds a nexus to the unit. `asked` records what its session has queried, at any unit. */
export function addNexus(
  unit: LogicalUnit,
  initiatorPort: string,
  asked: Set<Question> = new Set(),
): Nexus {
  const id = { initiatorPort, targetPort: unit.portalGroupTag };
  const host = initiatorNameOf(initiatorPort);
  const grant = unit.volume.grantOf?.(host);
  const nexus: Nexus = {
    id,
    host,
    grantId: typeof grant === "object" ? grant.id : undefined,
    isReadOnly: typeof grant === "object" && grant.readOnly === true,
    questionsAsked: asked,
    attentions: [sense.powerOn],
    copies: new Map(),
  };
  unit.nexuses.add(nexus);
  return nexus;
}

/**
 * Whether the access under which the nexus began has ended. Its session is told only a moment
 * later, and a command that began in between would escape the fence. So each command asks first.
 */
export function isRevoked(unit: LogicalUnit, nexus: Nexus): boolean {
  const grant = unit.volume.grantOf?.(nexus.host) ?? "open";
  if (grant === "none") return true;
  if (grant === "open") return nexus.grantId !== undefined;
  // A session that needed no grant goes on under a new one that changes nothing for it.
  if (!grant.secret && !grant.readOnly && !grant.exclusive) nexus.grantId ??= grant.id;
  return nexus.grantId !== grant.id;
}

/** A host that may not write resets only its own tasks, and releases nobody's RESERVE(6). */
export function mayDisturbOthers({ unit, nexus }: AttachedUnit): boolean {
  return !nexus.isReadOnly && !isRevoked(unit, nexus);
}

/** Whether aborted commands complete with TASK ABORTED ("answered") or get no response. */
export type Ending = "answered" | "silent";

/**
 * Applies the unit's newer cluster-wide SCSI state. Returns the nexuses whose commands must be
 * aborted, and how. `busy` holds the nexuses that have commands in flight.
 */
export function applyUnitRecord(
  unit: LogicalUnit,
  record: UnitRecord,
  busy: ReadonlySet<Nexus>,
): Map<Nexus, Ending> {
  const ended = new Map<Nexus, Ending>();
  const oldest = record.notices[0]?.sequence ?? record.noticeNext;
  if (oldest > unit.noticeNext) {
    // This portal missed some of the unit's events, so it acts as if the unit had been reset.
    for (const nexus of unit.nexuses) {
      queueAttention(nexus, sense.resetOccurred);
      ended.set(nexus, "silent");
    }
  }
  for (const notice of record.notices) {
    if (notice.sequence < unit.noticeNext) continue;
    for (const nexus of unit.nexuses) {
      if (!concernsNexus(notice, nexus.id)) continue;
      if (raisesAttention(notice, busy.has(nexus))) queueAttention(nexus, sense[notice.condition]);
      // If several events abort the commands, the first decides whether they get a response.
      if (notice.endsTasks && !ended.has(nexus)) ended.set(nexus, endingOf(notice, nexus));
    }
  }
  unit.noticeNext = record.noticeNext;
  return ended;
}

/** SAM-5 §5.6: COMMANDS CLEARED is reported only to nexuses that had commands in flight. */
function raisesAttention(
  notice: UnitNotice,
  isBusy: boolean,
): notice is UnitNotice & { condition: Exclude<UnitCondition, "tasksEnded" | "accessRevoked"> } {
  if (notice.condition === "accessRevoked") return false;
  return notice.condition !== "tasksEnded" && (notice.condition !== "commandsCleared" || isBusy);
}

/** SPC-4 §7.5.8: only commands aborted by another nexus can get the TASK ABORTED status. */
function endingOf({ abortedBy, condition }: UnitNotice, nexus: Nexus): Ending {
  // A session that keeps other units would otherwise wait for these commands until they time out.
  if (condition === "accessRevoked") return "answered";
  return abortedBy !== undefined && !sameNexus(abortedBy, nexus.id) ? "answered" : "silent";
}

/** Queues a unit attention for every nexus but `except`. */
function raiseAttention(unit: LogicalUnit, condition: Sense, except: Nexus | null): void {
  for (const nexus of unit.nexuses) {
    if (nexus !== except) queueAttention(nexus, condition);
  }
}

/** Queues a unit attention, except a duplicate or one about state the session never queried. */
export function queueAttention(nexus: Nexus, condition: Sense): void {
  const { questionsAsked: asked, attentions } = nexus;
  const { onlyAfter } = condition;
  if (onlyAfter !== undefined && !(onlyAfter === "any" ? asked.size > 0 : asked.has(onlyAfter))) {
    return;
  }
  const isQueued = attentions.some(
    ({ asc, ascq }) => asc === condition.asc && ascq === condition.ascq,
  );
  if (!isQueued && attentions.length < unitAttentionsMax) attentions.push(condition);
}

/** Whether no host may write to the unit. A host's own grant may forbid it, too. */
export function isWriteProtected(unit: LogicalUnit): boolean {
  return unit.volume.info.readOnly === true || unit.volume.unit().mode.writeProtected;
}

export function senseFormat(unit: LogicalUnit): "fixed" | "descriptor" {
  return unit.volume.unit().mode.descriptorSense ? "descriptor" : "fixed";
}

export function unitBlocks(unit: LogicalUnit): number {
  return Math.floor(unit.volume.info.sizeBytes / blockBytes);
}

/**
 * Queues unit attentions for what has changed since the last command. Checking ports and free space
 * costs more than a cached read, so it is done only once in a while before reads and writes.
 */
export function checkUnitConditions(unit: LogicalUnit, kind: ReservationKind): void {
  const { volume } = unit;
  const { sizeBytes } = volume.info;
  if (sizeBytes !== unit.reportedSizeBytes) {
    unit.reportedSizeBytes = sizeBytes;
    raiseAttention(unit, sense.capacityChanged, null);
  }
  unit.commandsSinceCheck += 1;
  const isFrequent = kind === "read" || kind === "write";
  if (isFrequent && unit.commandsSinceCheck < conditionCheckCommands) return;
  unit.commandsSinceCheck = 0;
  raisePortsChanged(unit, null);
  // SBC-4 §4.7.3.7: one unit attention each time the free space falls to the threshold.
  const { crossed } = softThreshold(volume.space());
  if (crossed && !unit.spaceIsLow) raiseAttention(unit, sense.softThresholdReached, null);
  unit.spaceIsLow = crossed;
}

/** SPC-4 §5.16.2.6: notifies every initiator except the one that requested the change. */
export function raisePortsChanged(unit: LogicalUnit, except: Nexus | null): void {
  const ports = unit.volume.ports();
  const reported = unit.reportedPorts;
  unit.reportedPorts = ports;
  if (!samePorts(ports, reported)) raiseAttention(unit, sense.accessStateChanged, except);
}

function samePorts(ports: readonly VolumePort[], others: readonly VolumePort[]): boolean {
  if (ports === others) return true;
  return (
    ports.length === others.length &&
    ports.every(({ targetPort, state }, index) => {
      const other = others[index]!;
      return targetPort === other.targetPort && state === other.state;
    })
  );
}

/** The progress of an EXTENDED COPY. */
export interface CopyProgress {
  state: "running" | "done" | "failed";
  segments: number;
  bytes: number;
}
