import {
  type BrickRecord,
  type ClusterState,
  isReachable,
  usedShareOf,
} from "../../brick/cluster/cluster-state.ts";
import { domainsOf } from "../../brick/cluster/failure-domain.ts";
import { isLasting } from "../../brick/cluster/placement.ts";

/**
 * A brick that starts with more space than the others is `growing`: a new one, a spare that
 * replaces a lost one, or one that returns after it was given up. Rebalancing fills it until it has
 * its share; then it is like any other. A brick that was only away is never filled, whatever the
 * others stored meanwhile, so that reboots move nothing.
 */

/** A brick has its share when its used part is at most this much below the others' average. */
const balancedShare = 1 / 20;

/** How many bytes the brick must use to have its share. */
export function shareBytesOf(state: ClusterState, brick: BrickRecord): number {
  const others = Object.values(state.bricks).filter(
    (other) => isLasting(other) && other.number !== brick.number,
  );
  return Math.max(0, usedShareOf(others) - balancedShare) * brick.capacityBytes;
}

/** Whether the brick has less than its share. */
function isBehind(state: ClusterState, brick: BrickRecord): boolean {
  return brick.usedBytes < shareBytesOf(state, brick);
}

/** The brick as it begins: growing if there is something for it to take over. */
export function withGrowth(state: ClusterState, brick: BrickRecord): BrickRecord {
  return { ...brick, growing: !brick.spare && isBehind(state, brick) };
}

/** The spare that takes the place of a brick that was lost, if there is one. */
export function withSubstitute(state: ClusterState, lost: BrickRecord): ClusterState {
  if (lost.spare) return state;
  const spares = Object.values(state.bricks).filter(
    (brick) => brick.spare && brick.status === "up" && isReachable(brick),
  );
  const [rackOf] = domainsOf(state).levels;
  const inPlace = spares.filter(({ number }) => rackOf(number) === rackOf(lost.number));
  const [first] = [...(inPlace.length > 0 ? inPlace : spares)].sort(
    (a, b) => b.capacityBytes - a.capacityBytes || a.number - b.number,
  );
  return first === undefined ? state : withSpareUsed(state, first);
}

export function withSpareUsed(state: ClusterState, spare: BrickRecord): ClusterState {
  const used = withGrowth(state, { ...spare, spare: false });
  return { ...state, bricks: { ...state.bricks, [used.number]: used } };
}

/** Growing bricks that have their share by now, or are full. */
export function grownBricks(state: ClusterState): BrickRecord[] {
  return Object.values(state.bricks).filter(
    (brick) => brick.growing && (brick.full || (isReachable(brick) && !isBehind(state, brick))),
  );
}
