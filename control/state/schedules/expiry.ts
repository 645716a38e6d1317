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
 * The snapshot of a group stays while any of its volumes needs it.
 */
function expiredBySelector(state: ClusterState): string[] {
  const schedules = selectorSchedulesOf(state).filter(({ backup }) => backup === undefined);
  const byId = new Map(schedules.map((schedule) => [schedule.id, schedule]));
  const made = state.snapshots.filter(({ schedule }) => schedule && byId.has(schedule.id));
  const parts = made
    .reverse()
    .flatMap((snapshot) => Object.keys(snapshot.volumes).map((uuid) => ({ snapshot, uuid })));
  const series = Map.groupBy(parts, ({ snapshot, uuid }) => `${snapshot.schedule!.id} ${uuid}`);
  const needed = [...series.values()].flatMap((own) => {
    const [{ uuid }, newestFirst] = [own[0]!, own.map(({ snapshot }) => snapshot)];
    const rule = byId.get(newestFirst[0]!.schedule!.id)!;
    const { keep, selector, isProjectOwned } = rule;
    // A project must not delete the snapshots of a volume that it has lost, by keeping fewer.
    if (isProjectOwned && keptVolume(state, uuid)?.project !== selector.project) return newestFirst;
    const isDestroyed = state.destroyed?.[uuid] !== undefined;
    const fromMs = isDestroyed ? state.clusterTimeMs - retentionMs(keep) : 0;
    const isInGrace = liveGrace(rule, state.clusterTimeMs) !== undefined;
    return [...retainedBy(rule, newestFirst, state.clusterTimeMs)].filter(
      (snapshot) => snapshot.schedule!.atMs >= fromMs || isInGrace,
    );
  });
  const kept = new Set(needed);
  return made
    .filter((snapshot) => !kept.has(snapshot) && lockText(state, snapshot) === null)
    .map(({ id }) => id);
}
