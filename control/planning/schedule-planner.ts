import {
  type ClusterState,
  type ScheduleRecord,
  volumeByUuid,
} from "../../brick/cluster/cluster-state.ts";
import { schedulePeriods, slotOf } from "../../brick/cluster/records/keep-rule.ts";
import { scheduledPrefix } from "../state/values.ts";

/** Decides which snapshots the schedules take. Days are in UTC. */

const hour = 3_600_000;

interface ScheduledSnapshot {
  readonly name: string;
  readonly uuids: readonly string[];
}

/** The snapshots due now: one per shortest retention period. One covers all missed periods. */
export function snapshotsDue(state: ClusterState, wallMs: number): ScheduledSnapshot[] {
  const busy = new Set(
    Object.values(state.pendingSnapshots).flatMap(({ kind, volumes }) =>
      kind === "scheduled" ? Object.keys(volumes) : [],
    ),
  );
  return state.schedules.flatMap((schedule) => {
    const uuids = schedule.uuids.filter((uuid) => volumeByUuid(state, uuid) !== undefined);
    if (uuids.length === 0 || uuids.some((uuid) => busy.has(uuid))) return [];
    return isDue(schedule, wallMs) ? [{ name: nameAt(scheduledPrefix, wallMs), uuids }] : [];
  });
}

/** Whether the schedule is due. `endisk status` also uses this to report late schedules. */
export function isDue({ uuids, keep, takenMs }: ScheduleRecord, wallMs: number): boolean {
  if (takenMs === 0) return true;
  const period = schedulePeriods.find((period) => keep[period] !== undefined)!;
  const offsetMs = offsetOf(uuids);
  const isNext = slotOf(period, wallMs - offsetMs) > slotOf(period, takenMs - offsetMs);
  // A last snapshot that lies in the future means that the clock was ahead and has been corrected.
  return isNext || wallMs < takenMs - hour;
}

/** Staggers the schedules over the hour, using the random digits of a uuid. */
function offsetOf([first]: readonly string[]): number {
  return (Number.parseInt(first!.slice(0, 8), 16) / 2 ** 32) * hour;
}

/** Builds a snapshot name from a prefix and the UTC time, such as "auto-2026-12-24T13:05:07Z". */
export function nameAt(prefix: string, wallMs: number): string {
  return `${prefix}${new Date(wallMs).toISOString().slice(0, 19)}Z`;
}
