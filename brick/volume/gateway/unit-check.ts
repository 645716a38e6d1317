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

/** The reason why this unit may not be the source of another unit's copy, or null. */
export function sourceRefusal(unit: UnitRecord, task: VolumeTask | null): VolumeFault | null {
  if (unit.sanitize !== null) return { code: "sanitizing" };
  const nexus = task?.nexus ?? null;
  if (nexus === null || !isReserved(unit)) return null;
  return mayAccess(unit, nexus, "read") ? null : { code: "reservation_conflict" };
}

/** Whether a notice numbered `noticeNext` or higher has aborted the commands of this nexus. */
export function isEnded(unit: UnitRecord, nexus: NexusId, noticeNext: number): boolean {
  if (noticeNext >= unit.noticeNext) return false;
  // The missed notices have been evicted, so assume the worst, as after a reset.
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
