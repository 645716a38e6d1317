import type { ClusterState, Point } from "../../brick/cluster/cluster-state.ts";
import { decodeRecoveryPoints } from "../../brick/cluster/recovery-points.ts";
import { snapshotsOf } from "./snapshot-commands.ts";

/** A state of a volume in the past that can still be read. */
export interface PastPoint extends Point {
  /** The leader's wall clock when it was the present. */
  readonly takenMs: number;
}

/**
 * The newest snapshot or recovery point of the volume that was taken at or before a time of the
 * wall clock; null: there is none.
 */
export function pastPointAt(state: ClusterState, uuid: string, wallMs: number): PastPoint | null {
  let best: PastPoint | null = null;
  const see = (point: PastPoint) => {
    const isBetter = best === null || point.takenMs > best.takenMs;
    if (point.takenMs <= wallMs && isBetter) best = point;
  };
  for (const { takenMs, volumes } of snapshotsOf(state, uuid)) see({ ...volumes[uuid]!, takenMs });
  for (const { branch, recoveryPoints } of state.journals[uuid]?.lines ?? []) {
    for (const { generation, wallS } of decodeRecoveryPoints(recoveryPoints)) {
      see({ branch, generation, takenMs: wallS * 1000 });
    }
  }
  return best;
}
