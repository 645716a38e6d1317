import { mayAccess } from "../../logical-unit/conflicts.ts";
import { concernsNexus, type NexusId, type UnitRecord } from "../../logical-unit/unit-record.ts";
import type { VolumeFault, VolumeTask } from "../volume.ts";

/** How a command accesses the medium. `erase` is used only by a sanitize. */
export type Access = "read" | "write" | "erase";

/** The reason why the unit's SCSI state forbids the command, or null if it is allowed. */
export function refusalUnder(
  unit: UnitRecord,
  task: VolumeTask | null,
  access: Access,
): VolumeFault | null {
  const nexus = task?.nexus ?? null;
  if (nexus !== null && isEnded(unit, nexus, task!.noticeNext)) return { code: "cancelled" };
  if (access === "erase") return null;
  if (unit.sanitize !== null) return { code: "sanitizing" };
  if (nexus === null || !isReserved(unit)) return null;
  return mayAccess(unit, nexus, access) ? null : { code: "reservation_conflict" };
}

/** The reason why this volume may not be the source of a copy to another, or null if it may. */
export function sourceRefusal(unit: UnitRecord, task: VolumeTask | null): VolumeFault | null {
  if (unit.sanitize !== null) return { code: "sanitizing" };
  const nexus = task?.nexus ?? null;
  if (nexus === null || !isReserved(unit)) return null;
  return mayAccess(unit, nexus, "read") ? null : { code: "reservation_conflict" };
}

/** Whether this nexus's tasks were aborted after a command that began at event `noticeNext`. */
export function isEnded(unit: UnitRecord, nexus: NexusId, noticeNext: number): boolean {
  if (noticeNext >= unit.noticeNext) return false;
  // If the abort records since then have been evicted, assume an abort, as after a reset.
  const oldest = unit.notices[0]?.sequence ?? unit.noticeNext;
  if (noticeNext < oldest) return true;
  return unit.notices.some(
    (notice) => notice.sequence >= noticeNext && notice.endsTasks && concernsNexus(notice, nexus),
  );
}

/** Whether a reservation is held. Registrations alone exclude no initiator. */
function isReserved({ reservations: { held, reserve6 } }: UnitRecord): boolean {
  return held !== null || reserve6 !== null;
}
