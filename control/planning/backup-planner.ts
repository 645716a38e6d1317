import {
  type ClusterState,
  snapshotById,
  volumeByUuid,
} from "../../brick/cluster/cluster-state.ts";
import { backupPrefix, repositoryById } from "../../brick/cluster/records/backups.ts";
import { hostsShare } from "../../brick/cluster/space/brick-space.ts";
import { yieldingBases } from "../../brick/cluster/space-freed.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import { isWhollyLed } from "../../brick/volume/attach/snapshot-taker.ts";
import { areWritesHeldUp, isShortOfSpace } from "../state/bricks/free-space.ts";
import { firstCopyObstacle } from "../state/mirrors/mirror-rules.ts";
import { snapshotObstacle } from "../state/snapshots/snapshot-commands.ts";
import { nameAt } from "./schedule-planner.ts";

/** Decides which snapshots the backup runs need. */

export interface SnapshotToTake {
  /** The id of the backup run that needs the snapshot. */
  readonly run: string;
  readonly id: string;
  readonly name: string;
  /** The volumes to snapshot. Empty if all were deleted, in which case the run is abandoned. */
  readonly uuids: readonly string[];
}

/** Snapshots that backup runs are waiting for, and that are not being taken yet. */
export function backupSnapshotsDue(state: ClusterState, wallMs: number): SnapshotToTake[] {
  return Object.values(state.backupRuns).flatMap(({ id, repository, snapshot, uuids }) => {
    const isThere =
      snapshotById(state, snapshot) !== undefined || state.pendingSnapshots[snapshot] !== undefined;
    if (isThere) return [];
    const prefix = `${backupPrefix}${repositoryById(state, repository)!.name}-`;
    const inUse = uuids.filter((uuid) => volumeByUuid(state, uuid) !== undefined);
    const name = freeName(state, nameAt(prefix, wallMs));
    return [{ run: id, id: snapshot, name, uuids: inUse }];
  });
}

/**
 * The volumes that keep a run from taking its snapshot, with the reasons. If none of them is
 * available, the fault is the cluster's, and the run waits.
 */
export function backupObstacles(state: ClusterState, uuids: readonly string[]) {
  const volumes = uuids.flatMap((uuid) => volumeByUuid(state, uuid) ?? []);
  const isAnyLed = volumes.some((volume) => isWhollyLed(state, volume));
  return volumes.flatMap((volume) => {
    const { uuid, name } = volume;
    const isAway = isAnyLed && !isWhollyLed(state, volume);
    const away = isAway ? `a part of volume ${name} is not available` : null;
    const fault = firstCopyObstacle(state, uuid) ?? snapshotObstacle(state, volume) ?? away;
    return fault === null ? [] : { uuid, fault };
  });
}

/** Makes the name unique, because a volume may be backed up twice within a second. */
function freeName({ snapshots }: ClusterState, wanted: string): string {
  const taken = new Set(snapshots.map(({ name }) => name));
  let name = wanted;
  for (let count = 2; taken.has(name); count += 1) name = `${wanted}-${count}`;
  return name;
}

/**
 * The snapshots of finished backups to delete now, because writes lack space. At level 1, gateways
 * do not wait for that space, so they go while hosts still have half of their share.
 */
export function backupSnapshotsGivenUp(state: ClusterState): string[] {
  if (state.backedUp.length === 0 || !isShortOfSpace(state)) return [];
  const isDue = hasFeature(state, "keptHistory")
    ? areWritesHeldUp(state)
    : isShortOfSpace(state, hostsShare / 2);
  return isDue ? yieldingBases(state) : [];
}
