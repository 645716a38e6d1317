/**
 * Initiators may reach a volume through any portal, and must see one SCSI logical unit. So its
 * reservations, mode parameters and unit attentions are kept in the cluster state, where they also
 * survive the loss of a portal or gateway, and a power cut. This is plain JSON, changed only by
 * `changeUnit` (unit-changes.ts).
 */
export interface UnitRecord {
  /** Counts changes; a larger version is newer. */
  readonly version: number;
  readonly reservations: ReservationRecord;
  readonly mode: ModeRecord;
  /** Null if no sanitize was started, or the last one succeeded. */
  readonly sanitize: SanitizeRecord | null;
  /** Newest last. The oldest are dropped (noticesMax, noticedNexusesMax). */
  readonly notices: readonly UnitNotice[];
  /** The sequence of the next notice; the first is 1. */
  readonly noticeNext: number;
}

/** SAM-5 I_T nexus: an initiator port and a target port. */
export interface NexusId {
  /** iSCSI name and ISID, as in a TransportID: "iqn.2026-11.example:host,i,0x00023d000001". */
  readonly initiatorPort: string;
  /** Relative target port identifier: the number of the portal's brick; 1 or more. */
  readonly targetPort: number;
}

/** A single nexus or, with target port 0, those of an initiator port on all target ports. */
export interface NexusSet extends NexusId {
  /** With target port 0, the target ports that are excluded, if any. */
  readonly exceptPorts?: readonly number[];
}

/** SPC-4 §5.13.4.2: the type codes of persistent reservations. */
export const reservationType = {
  writeExclusive: 1,
  exclusiveAccess: 3,
  writeExclusiveRegistrantsOnly: 5,
  exclusiveAccessRegistrantsOnly: 6,
  writeExclusiveAllRegistrants: 7,
  exclusiveAccessAllRegistrants: 8,
} as const;
export type ReservationType = (typeof reservationType)[keyof typeof reservationType];

export interface ReservationRecord {
  /** PRGENERATION, mod 2^32. */
  readonly generation: number;
  /** Activate Persist Through Power Loss, as set by the last registration. */
  readonly aptpl: boolean;
  /** In order of registration. */
  readonly registrations: readonly Registration[];
  readonly held: {
    readonly type: ReservationType;
    /** The nexus that reserved; with the all-registrants types every registered one holds it. */
    readonly holder: NexusId;
  } | null;
  /** RESERVE(6) of SPC-2: the whole unit, until its nexus is lost or the unit is reset. */
  readonly reserve6: NexusId | null;
}

export interface Registration {
  /** Covers all target ports when made with ALL_TG_PT. No two registrations share a nexus. */
  readonly nexus: NexusSet;
  /** 16 hex digits; never all zero. */
  readonly key: string;
}

export interface ModeRecord {
  /** Control mode page, D_SENSE: descriptor-format sense data. */
  readonly descriptorSense: boolean;
  /** Control mode page, SWP. */
  readonly writeProtected: boolean;
  /** Control mode page, TAS: commands that another nexus aborts are answered. */
  readonly taskAborted: boolean;
}

/** BLOCK ERASE, or CRYPTOGRAPHIC ERASE, which only encrypted volumes have. */
export type SanitizeMethod = "block" | "crypto";

export interface SanitizeRecord {
  readonly state: "running" | "failed";
  /** Out of 65536, as REQUEST SENSE shows it. */
  readonly progress: number;
  /** AUSE: a failed sanitize may be cleared with EXIT FAILURE MODE. */
  readonly allowUnrestrictedExit: boolean;
  readonly method: SanitizeMethod;
  /** The domain of the old key, once a cryptographic erase has given the volume a new one. */
  readonly retiredKey?: number;
}

/** An event that raises a unit attention for initiators, or aborts their commands. */
export interface UnitNotice {
  readonly sequence: number;
  readonly condition: UnitCondition;
  /** The nexuses affected. Null means every nexus but `except`. */
  readonly nexuses: readonly NexusSet[] | null;
  readonly except: NexusId | null;
  /** Aborts the commands that those nexuses began before the notice. */
  readonly endsTasks: boolean;
  /**
   * With TAS 1, the nexus that caused the notice: other nexuses' aborted commands are answered with
   * TASK ABORTED. If absent, aborted commands get no response.
   */
  readonly abortedBy?: NexusId;
}

export type UnitCondition =
  /** 2A/03 */
  | "reservationsPreempted"
  /** 2A/04 */
  | "reservationsReleased"
  /** 2A/05 */
  | "registrationsPreempted"
  /** 2A/01 */
  | "modeParametersChanged"
  /** 28/00: the volume was rolled back. */
  | "mediumChanged"
  /** 29/03: LOGICAL UNIT RESET, TARGET RESET */
  | "resetOccurred"
  /** 2F/00: CLEAR TASK SET by another initiator */
  | "commandsCleared"
  /** Aborts tasks without raising a unit attention. */
  | "tasksEnded";

export const noticesMax = 256;
/** The most nexuses that all of a unit's notices may list in total. */
export const noticedNexusesMax = 1024;
export const registrationsMax = 256;

/** The state of a unit before its first change. */
export const newUnit: UnitRecord = {
  version: 0,
  reservations: { generation: 0, aptpl: false, registrations: [], held: null, reserve6: null },
  mode: { descriptorSense: false, writeProtected: false, taskAborted: false },
  sanitize: null,
  notices: [],
  noticeNext: 1,
};

export function sameNexus(a: NexusId, b: NexusId): boolean {
  return a.initiatorPort === b.initiatorPort && a.targetPort === b.targetPort;
}

/** Whether the set `named` contains the nexus. */
export function namesNexus(named: NexusSet, nexus: NexusId): boolean {
  if (named.initiatorPort !== nexus.initiatorPort) return false;
  if (named.targetPort !== 0) return named.targetPort === nexus.targetPort;
  return !named.exceptPorts?.includes(nexus.targetPort);
}

export function concernsNexus(notice: UnitNotice, nexus: NexusId): boolean {
  if (notice.except !== null && sameNexus(notice.except, nexus)) return false;
  return notice.nexuses === null || notice.nexuses.some((named) => namesNexus(named, nexus));
}

/** What the device server answers. */
export type UnitOutcome =
  | "done"
  | "reservation_conflict"
  /** 05/26/04 */
  | "invalid_release"
  /** 05/55/04 */
  | "insufficient_registration_resources"
  /** 05/26/00 */
  | "invalid_parameter"
  /** 05/24/00 */
  | "invalid_field"
  /** 07/27/00: snapshots or clones read the data that a sanitize is to erase. */
  | "data_shared"
  /** 02/04/1B */
  | "sanitizing"
  /** 03/31/03: the last sanitize has failed. */
  | "sanitize_failed";

/** PERSISTENT RESERVE OUT (SPC-4 §6.16). The decoder has checked the form of its fields. */
export interface ReserveOut {
  readonly type: "reserveOut";
  readonly nexus: NexusId;
  readonly action:
    | "register"
    | "registerAndIgnore"
    | "reserve"
    | "release"
    | "clear"
    | "preempt"
    | "preemptAndAbort"
    | "registerAndMove";
  /** For reserve, release and the preempt actions; else null. */
  readonly reservation: ReservationType | null;
  /** RESERVATION KEY, 16 hex digits. */
  readonly key: string;
  /** SERVICE ACTION RESERVATION KEY, 16 hex digits. */
  readonly actionKey: string;
  readonly aptpl: boolean;
  readonly allTargetPorts: boolean;
  /** SPEC_I_PT: other initiator ports to register as well. */
  readonly initiatorPorts: readonly string[];
  /** REGISTER AND MOVE only. */
  readonly move: { readonly to: NexusId; readonly unregister: boolean } | null;
}
