import { isRegistered } from "./registrations.ts";
import {
  type NexusId,
  type ReservationRecord,
  type ReservationType,
  sameNexus,
  type UnitRecord,
} from "./unit-record.ts";

/**
 * How a command conflicts with the reservations of other nexuses: SPC-4 §5.13.1 (tables 66 and 67),
 * SBC-3 §4.17 (table 13), for RESERVE(6) SPC-2 §5.5.1 (table 10).
 */
export type ReservationKind =
  /** Never in conflict: INQUIRY, REPORT LUNS, REQUEST SENSE, LOG SENSE, RELEASE(6). */
  | "always"
  /** Blocked only by RESERVE(6): TEST UNIT READY, READ CAPACITY, REPORT TARGET PORT GROUPS. */
  | "status"
  /** Commands that read data or parameters. Write-exclusive reservations allow them. */
  | "read"
  /** Commands that change the data, or settings that other nexuses can see. */
  | "write"
  /** PERSISTENT RESERVE IN and OUT. A RESERVE(6) blocks them even for its holder. */
  | "persistentReserve";

interface TypeRules {
  /** Whether nexuses without full access may read. */
  readonly othersRead: boolean;
  /** Which nexuses have full access: the holder alone, or all registered ones. */
  readonly fullAccess: "holder" | "registered";
  /** Whether all registered nexuses hold the reservation, until the last one unregisters. */
  readonly allRegistrants: boolean;
}

/** The access rules of each persistent reservation type (SPC-4 §5.13.4.2, table 68). */
export const typeRules = {
  1: { othersRead: true, fullAccess: "holder", allRegistrants: false },
  3: { othersRead: false, fullAccess: "holder", allRegistrants: false },
  5: { othersRead: true, fullAccess: "registered", allRegistrants: false },
  6: { othersRead: false, fullAccess: "registered", allRegistrants: false },
  7: { othersRead: true, fullAccess: "registered", allRegistrants: true },
  8: { othersRead: false, fullAccess: "registered", allRegistrants: true },
} as const satisfies Record<ReservationType, TypeRules>;

/** Whether a command of this nexus ends in RESERVATION CONFLICT now. */
export function conflicts(record: UnitRecord, nexus: NexusId, kind: ReservationKind): boolean {
  if (kind === "always") return false;
  const { reserve6, held } = record.reservations;
  if (reserve6 !== null && (kind === "persistentReserve" || !sameNexus(reserve6, nexus))) {
    return true;
  }
  if (held === null || kind === "status" || kind === "persistentReserve") return false;
  if (kind === "read" && typeRules[held.type].othersRead) return false;
  return !hasFullAccess(record.reservations, nexus);
}

/** Whether the reservations let a command of this nexus touch the medium now. */
export function mayAccess(record: UnitRecord, nexus: NexusId, access: "read" | "write"): boolean {
  return !conflicts(record, nexus, access);
}

/** SPC-4 §5.13.10: whether the nexus is a persistent reservation holder. */
export function isHolder({ held, registrations }: ReservationRecord, nexus: NexusId): boolean {
  if (held === null) return false;
  if (typeRules[held.type].allRegistrants) return isRegistered(registrations, nexus);
  return sameNexus(held.holder, nexus);
}

/** Whether the persistent reservation gives the nexus full access. */
export function hasFullAccess(reservations: ReservationRecord, nexus: NexusId): boolean {
  const { held, registrations } = reservations;
  if (held !== null && typeRules[held.type].fullAccess === "registered") {
    return isRegistered(registrations, nexus);
  }
  return isHolder(reservations, nexus);
}
