import type { ClusterState, Point } from "../../../brick/cluster/cluster-state.ts";
import { decodeRecoveryPoints } from "../../../brick/cluster/recovery-points.ts";
import { snapshotsOf } from "./snapshot-commands.ts";

/** A snapshot or recovery point of a volume. */
export interface PointInTime extends Point {
  /** When it was taken, by the leader's wall clock. */
  readonly takenMs: number;
}

/**
 * The volume's newest snapshot or recovery point at or before `wallMs`, or null if there is none.
 */
export function pointInTimeAt(
  state: ClusterState,
  uuid: string,
  wallMs: number,
): PointInTime | null {
  let best: PointInTime | null = null;
  const consider = (point: PointInTime) => {
    const isBetter = best === null || point.takenMs > best.takenMs;
    if (point.takenMs <= wallMs && isBetter) best = point;
  };
  for (const { takenMs, volumes } of snapshotsOf(state, uuid))
    consider({ takenMs, ...volumes[uuid]! });
  for (const { branch, recoveryPoints } of state.journals[uuid]?.lines ?? []) {
    for (const { generation, wallS } of decodeRecoveryPoints(recoveryPoints)) {
      consider({ branch, generation, takenMs: wallS * 1000 });
    }
  }
  return best;
}
