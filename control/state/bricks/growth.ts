import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  isReachable,
} from "../../../brick/cluster/cluster-state.ts";
import { isInWritePath } from "../../../brick/cluster/placement/bypass.ts";
import { domainsOf } from "../../../brick/cluster/placement/failure-domain.ts";
import {
  isAllMoved,
  isBelowShare,
  strandedBricks,
} from "../../../brick/cluster/placement/fair-share.ts";
import { stays, takesNew } from "../../../brick/cluster/placement/placement.ts";
import { fillOf, isCounting, mayTake } from "../../../brick/cluster/space/brick-space.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";

/**
 * Decides which bricks are rebalanced. A brick is `rebalancing` if it starts emptier than the
 * others: a new brick, a spare that replaces a lost one, or a lost one that returns. Rebalancing
 * moves data to it until it has its share. A brick that was only down is not rebalanced, so that
 * reboots move no data, unless new data would otherwise be refused.
 */

/** Marks a brick that enters service as a rebalancing target if it is emptier than the others. */
export function withGrowth(state: ClusterState, brick: BrickRecord): BrickRecord {
  return { ...brick, rebalancing: !brick.spare && isBelowShare(state, brick) };
}

/** If a pinned copy that ends has left its brick nearly full, emptier bricks take data from it. */
export function withReliefFor(
  state: ClusterState,
  unpinned: BrickNumber | undefined,
): ClusterState {
  if (unpinned === undefined || mayTake(brickOf(state, unpinned), "background")) return state;
  const bricks = { ...state.bricks };
  for (const brick of Object.values(bricks)) {
    if (takesNew(brick) && !brick.rebalancing) bricks[brick.number] = withGrowth(state, brick);
  }
  return { ...state, bricks };
}

/** The `strandedBricks` that are to be rebalanced, once the others are certain to be full. */
export function bricksToRebalance(state: ClusterState): BrickRecord[] {
  const isUncertain = (brick: BrickRecord) =>
    fillOf(brick) === "reclaiming" || (brick.full && isCounting(brick));
  if (Object.values(state.bricks).some(isUncertain)) return [];
  return strandedBricks(state).filter((brick) => isReachable(brick) && !brick.rebalancing);
}

/** Puts a spare, if there is one, into service for a lost brick. It prefers the same rack. */
export function withSubstitute(state: ClusterState, lost: BrickRecord): ClusterState {
  if (lost.spare) return state;
  const spares = Object.values(state.bricks).filter(
    (brick) => brick.spare && !brick.witness && brick.status === "up" && isReachable(brick),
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

/**
 * The rebalancing targets that get no more data: they are balanced, full or leaving, or no chunk is
 * left to move. Pins, codes and a brick's own size can keep it below the others' share for good.
 */
export function rebalancedBricks(state: ClusterState): BrickRecord[] {
  const isOver = (brick: BrickRecord) =>
    !isBelowShare(state, brick) ||
    // A stranded brick would only begin again.
    (isAllMoved(state) && !strandedBricks(state).includes(brick));
  const isClosed = ({ full, number }: BrickRecord) => full || !stays(state, number);
  return Object.values(state.bricks).filter(
    (brick) => brick.rebalancing && (isClosed(brick) || (isInWritePath(brick) && isOver(brick))),
  );
}
