import {
  type ClusterState,
  isReachable,
  replicasWanted,
} from "../../../brick/cluster/cluster-state.ts";
import { areTooFew } from "../../../brick/cluster/placement/failure-domain.ts";
import { leavingForSpace } from "../../../brick/cluster/placement/full-bricks.ts";
import { isLasting } from "../../../brick/cluster/placement/placement.ts";
import { freeBytesOf, isCounting } from "../../../brick/cluster/space/brick-space.ts";
import { areBricksFull, verdict } from "../../../brick/cluster/space/verdict.ts";

/** Decides when deleted volumes are destroyed to make space for hosts. */

/** With this share of the space free, the state machine refuses to destroy one early. */
const freeShareMin = 1 / 10;
/** Writes that wait this long, as for a dead brick, are as good as refused. */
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

/** Whether new data wait for space or are refused, and the running bricks have little left. */
export function areWritesHeldUp(state: ClusterState): boolean {
  const widest = { copies: replicasWanted(state), degradedWrites: true };
  return isShortOfSpace(state) && verdict(state, widest).is !== "write";
}

/**
 * Whether writes that are held up since `sinceMs` would fail. Garbage collection or a brick that
 * returns may let them go on. If neither can, that is certain at once.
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
