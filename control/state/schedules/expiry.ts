import {
  type ClusterState,
  keptVolume,
  type ScheduleRecord,
  type SnapshotRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { liveGrace, retainedBy, retentionMs } from "../../../brick/cluster/records/keep-rule.ts";
import { lockText } from "../snapshots/snapshot-commands.ts";
import { selectorSchedulesOf } from "./coverage.ts";

/** The ids of the snapshots that the retention of their schedules no longer keeps. */
export function snapshotsExpired(state: ClusterState): string[] {
  return [...expiredByName(state), ...expiredBySelector(state)];
}

/** The snapshots that only grace periods keep, oldest first. */
export function snapshotsInGrace(state: ClusterState): SnapshotRecord[] {
  const schedules = state.schedules.map(({ grace: _grace, ...rest }) => rest);
  const selectorSchedules = selectorSchedulesOf(state).map(({ grace: _grace, ...rest }) => rest);
  const later = new Set(snapshotsExpired({ ...state, schedules, selectorSchedules }));
  const now = new Set(snapshotsExpired(state));
  return state.snapshots.filter(({ id }) => later.has(id) && !now.has(id));
}

/**
 * Scheduled snapshots that no volume's retention rule needs any more. A volume whose schedule was
 * removed keeps all its snapshots.
 */
function expiredByName(state: ClusterState): string[] {
  const rules = new Map<string, ScheduleRecord>();
  for (const schedule of state.schedules)
    for (const uuid of schedule.uuids) rules.set(uuid, schedule);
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
    const needed =
      rule === undefined ? newestFirst : retainedBy(rule, newestFirst, state.clusterTimeMs);
    for (const snapshot of needed) kept.add(snapshot);
  }
  return scheduled
    .filter((snapshot) => !kept.has(snapshot) && lockText(state, snapshot) === null)
    .map(({ id }) => id);
}

/**
 * The snapshots that their schedule no longer keeps. No newer ones displace those of a destroyed
 * volume, so they expire by age: otherwise every deleted Kubernetes claim would keep its space.
 */
function expiredBySelector(state: ClusterState): string[] {
  const schedules = selectorSchedulesOf(state).filter(({ backup }) => backup === undefined);
  const byId = new Map(schedules.map((schedule) => [schedule.id, schedule]));
  const made = state.snapshots.filter(({ schedule }) => schedule && byId.has(schedule.id));
  const series = Map.groupBy(
    made.reverse(),
    (it) => `${it.schedule!.id} ${Object.keys(it.volumes)}`,
  );
  return [...series.values()].flatMap((newestFirst) => {
    const { schedule, volumes } = newestFirst[0]!;
    const rule = byId.get(schedule!.id)!;
    const { keep, selector, isProjectOwned } = rule;
    const uuid = Object.keys(volumes)[0]!;
    // A project must not delete the snapshots of a volume that it has lost, by keeping fewer.
    if (isProjectOwned && keptVolume(state, uuid)?.project !== selector.project) return [];
    const isDestroyed = state.destroyed?.[uuid] !== undefined;
    const fromMs = isDestroyed ? state.clusterTimeMs - retentionMs(keep) : 0;
    const isInGrace = liveGrace(rule, state.clusterTimeMs) !== undefined;
    const kept = retainedBy(rule, newestFirst, state.clusterTimeMs);
    return newestFirst
      .filter((snapshot) => !kept.has(snapshot) || (snapshot.schedule!.atMs < fromMs && !isInGrace))
      .filter((snapshot) => lockText(state, snapshot) === null)
      .map(({ id }) => id);
  });
}
