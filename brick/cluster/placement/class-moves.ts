import { type BrickRecord, type ClusterState, isReachable, keptVolumes } from "../cluster-state.ts";
import { slackShareOf } from "../space/brick-space.ts";
import { headroomShareOf, mixOf } from "./device-classes.ts";
import { awayBricks } from "./fair-share.ts";

/**
 * Copies on the wrong class are no reason to move them: writes spill there while a brick reboots,
 * and a brick may guess its class anew at a start. They move only during a *class move*, which the
 * cluster state records. An operator begins one by naming a volume's class. And flash begins one
 * when new data have taken too much of its headroom: it *sheds* data to spinning disks.
 *
 * A move is known by the state's version at its start. Primaries report up to which one they are
 * done, and the leader ends those that all have done.
 */

/** The parts of its headroom below which flash begins to shed, and sheds data that prefer flash. */
export const headroomLeft = { toBegin: 3 / 4, forPreferring: 1 / 4 } as const;

/**
 * Whether the brick is flash that has less than this part of its headroom left. It needs no more
 * than the spinning disks have free. So evenly filled bricks shed nothing when one is taken for
 * flash, or after an upgrade.
 */
export function lacksHeadroom(state: ClusterState, brick: BrickRecord, part = 1): boolean {
  const share = Math.min(headroomShareOf(state, brick), mixOf(state).spinningSlackShare);
  return share > 0 && slackShareOf(brick) < part * share;
}

/** The moves in progress, of volumes and of bricks. */
export function classMovesIn(state: ClusterState): number[] {
  const all = [...keptVolumes(state), ...Object.values(state.bricks)];
  return all.flatMap(({ classMove }) => classMove ?? []);
}

/** The bricks that are down, drained or rebuilt. A pass leaves their chunks, so moves wait. */
export function unsettledBricks(state: ClusterState): number[] {
  const moving = Object.values(state.bricks).flatMap((it) => (it.moving ? it.number : []));
  return [...new Set([...awayBricks(state), ...moving])];
}

/** The latest move that is over, with all before it. Null if none is. */
export function classMovesDone(state: ClusterState): number | null {
  const moves = classMovesIn(state);
  if (moves.length === 0) return null;
  if (!mixOf(state).isMixed) return Math.max(...moves);
  if (unsettledBricks(state).length > 0) return null;
  const reports = Object.values(state.bricks)
    .filter(isReachable)
    .flatMap(({ health }) => health.classMoved ?? []);
  const shardCount = reports.reduce((sum, report) => sum + report.shardCount, 0);
  const upTo = Math.min(...reports.map((report) => report.upTo));
  return shardCount >= state.shards.length && moves.some((move) => move <= upTo) ? upTo : null;
}
