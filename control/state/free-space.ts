import {
  type BrickRecord,
  type ClusterState,
  isReachable,
  replicasWanted,
} from "../../brick/cluster/cluster-state.ts";
import { areBricksFull, leavingForSpace } from "../../brick/cluster/full-bricks.ts";
import { isLasting } from "../../brick/cluster/placement.ts";
import { freeBytesOf } from "../../brick/cluster/space-pressure.ts";

/** When deleted volumes and old moments have to give way to what hosts write. */

/** A brick with a smaller free share has no space to keep deleted volumes. */
export const freeShareMin = 1 / 10;
/** Journals and the snapshots of finished backups give way earlier, long before writes fail. */
export const earlyFreeShareMin = 1.5 * freeShareMin;
/** Space must be short for this long before a deleted volume is destroyed, unless writes wait. */
const shortageMsMin = 10 * 60_000;
/** As the command line's default for new volumes. */
const copiesDefault = 2;

/** The number of copies that most volumes keep. The cluster's free space is stated for it. */
export function usualCopies(volumes: readonly { readonly copies: number }[]): number {
  const counts = new Map<number, number>();
  for (const { copies } of volumes) counts.set(copies, (counts.get(copies) ?? 0) + 1);
  const [usual] = [...counts].sort(([, one], [, other]) => other - one);
  return usual?.[0] ?? copiesDefault;
}

/**
 * Whether fewer bricks than a write needs have this share of their capacity free. A brick that is
 * away counts by its last report, so that a reboot destroys nothing. It is no reason to destroy
 * anything either: it may have space once it is back. A brick that is left out because of its file
 * system does not count, since writes go on without it.
 */
export function isShortOfSpace(state: ClusterState, freeShare = freeShareMin): boolean {
  const lasting = Object.values(state.bricks).filter((brick) => isLasting(brick));
  const leaving = leavingForSpace(state);
  const bricks = lasting.filter(({ number }) => !leaving.has(number));
  const withoutSpace = bricks.filter(
    (brick) => freeBytesOf(brick) < freeShare * brick.capacityBytes,
  );
  const withSpace = bricks.length - withoutSpace.length;
  const isShort = withSpace < Math.min(bricks.length, replicasWanted(state));
  return isShort && withoutSpace.some((brick) => isReachable(brick));
}

/**
 * Whether a shortage that began at `sinceMs` is real. Bricks forget their count of garbage when
 * they restart or hand shards over, and look fuller than they are until they have counted again.
 * Full bricks that have looked for garbage are believed at once, because hosts wait.
 */
export function isShortageCertain(state: ClusterState, sinceMs: number, nowMs: number): boolean {
  return nowMs - sinceMs >= shortageMsMin || areBricksFull(state, replicasWanted(state));
}

/** Whether some garbage is known to no brick at present, so that all look fuller than they are. */
export function isGarbageUncounted({ bricks, shards }: ClusterState): boolean {
  const isCounting = (brick: BrickRecord) =>
    isReachable(brick) && brick.pressure?.counting === true;
  return (
    Object.values(bricks).some(isCounting) ||
    shards.some(({ primary }) => !isReachable(bricks[primary]))
  );
}
