import {
  type ClusterState,
  isReachable,
  replicasWanted,
} from "../../../brick/cluster/cluster-state.ts";
import { areTooFew } from "../../../brick/cluster/placement/failure-domain.ts";
import { leavingForSpace } from "../../../brick/cluster/placement/full-bricks.ts";
import { isLasting } from "../../../brick/cluster/placement/placement.ts";
import { freeBytesOf, isCounting } from "../../../brick/cluster/space/brick-space.ts";
import { areBricksFull } from "../../../brick/cluster/space/verdict.ts";

/** Decides when deleted volumes and old recovery points are destroyed to make space for writes. */

/** Below this fraction of free space, a brick cannot afford to keep deleted volumes. */
const freeShareMin = 1 / 10;
/** Below this higher free fraction, journals are shortened and old backup snapshots deleted. */
export const earlyFreeShareMin = 1.5 * freeShareMin;
/**
 * A shortage must last this long before a deleted volume is destroyed, unless writes are blocked.
 */
const shortageMsMin = 10 * 60_000;
/** The copy count assumed if there are no volumes. It matches the command line's default. */
const copiesDefault = 2;

/** The copy count that most volumes have. The cluster's free space is reported for that count. */
export function usualCopies(volumes: readonly { readonly copies: number }[]): number {
  const counts = new Map<number, number>();
  for (const { copies } of volumes) counts.set(copies, (counts.get(copies) ?? 0) + 1);
  const [usual] = [...counts].sort(([, a], [, b]) => b - a);
  return usual?.[0] ?? copiesDefault;
}

/**
 * Whether too few bricks for a write have `freeShare` of their capacity free. A down brick is
 * judged by its last report, so that a reboot destroys nothing. Down bricks alone never cause a
 * shortage, because they may return with free space. A brick whose file system is full is ignored,
 * since writes continue without it.
 */
export function isShortOfSpace(state: ClusterState, freeShare = freeShareMin): boolean {
  const lasting = Object.values(state.bricks).filter((brick) => isLasting(brick));
  const leaving = leavingForSpace(state);
  const bricks = lasting.filter(({ number }) => !leaving.has(number));
  const withoutSpace = bricks.filter(
    (brick) => freeBytesOf(brick) < freeShare * brick.capacityBytes,
  );
  const withSpace = bricks.filter((brick) => !withoutSpace.includes(brick));
  const isShort = areTooFew(state, withSpace, replicasWanted(state), bricks);
  return isShort && withoutSpace.some((brick) => isReachable(brick));
}

/**
 * Whether a space shortage that began at `sinceMs` is real. After a restart or a shard handover,
 * bricks appear fuller than they are until they have recounted their garbage. If they are still
 * full after searching for garbage, the shortage is certain at once, because writes are blocked.
 */
export function isShortageCertain(state: ClusterState, sinceMs: number, nowMs: number): boolean {
  return nowMs - sinceMs >= shortageMsMin || areBricksFull(state, replicasWanted(state));
}

/** Whether some garbage is currently uncounted, so that the bricks appear fuller than they are. */
export function isGarbageUncounted({ bricks, shards }: ClusterState): boolean {
  return (
    Object.values(bricks).some(isCounting) ||
    shards.some(({ primary }) => !isReachable(bricks[primary]))
  );
}
