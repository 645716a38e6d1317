import {
  type ClusterState,
  type ScheduleRecord,
  type SnapshotRecord,
  volumeByUuid,
} from "../../brick/cluster/cluster-state.ts";
import {
  type KeepRule,
  keptBy,
  schedulePeriods,
  slotOf,
} from "../../brick/cluster/records/keep-rule.ts";
import { lockText } from "../state/snapshots/snapshot-commands.ts";
import { scheduledPrefix } from "../state/values.ts";

/** Decides which snapshots the schedules take and delete. Days are in UTC. */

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

/**
 * Scheduled snapshots that no volume's retention rule needs any more. A volume whose schedule was
 * removed keeps all its snapshots.
 */
export function snapshotsExpired(state: ClusterState): string[] {
  const rules = new Map<string, KeepRule>();
  for (const { uuids, keep } of state.schedules) for (const uuid of uuids) rules.set(uuid, keep);
  const unselected = state.snapshots.filter(({ schedule }) => schedule === undefined);
  // Ordered by creation, not by timestamp, because the clock may have been ahead.
  const scheduled = unselected.filter((snapshot) => snapshot.scheduled).reverse();
  const byVolume = new Map<string, SnapshotRecord[]>();
  for (const snapshot of scheduled) {
    for (const uuid of Object.keys(snapshot.volumes)) {
      const known = byVolume.get(uuid);
      if (known === undefined) byVolume.set(uuid, [snapshot]);
      else known.push(snapshot);
    }
  }
  const kept = new Set<SnapshotRecord>();
  for (const [uuid, newestFirst] of byVolume) {
    const rule = rules.get(uuid);
    const needed = rule === undefined ? newestFirst : keptBy(rule, newestFirst);
    for (const snapshot of needed) kept.add(snapshot);
  }
  return scheduled
    .filter((snapshot) => !kept.has(snapshot) && lockText(state, snapshot) === null)
    .map(({ id }) => id);
}
