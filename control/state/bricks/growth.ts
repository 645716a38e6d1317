import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  isReachable,
  volumesIn,
} from "../../../brick/cluster/cluster-state.ts";
import { isInWritePath } from "../../../brick/cluster/placement/bypass.ts";
import { mustShed } from "../../../brick/cluster/placement/class-moves.ts";
import { domainCount, domainsOf } from "../../../brick/cluster/placement/failure-domain.ts";
import {
  isAllMoved,
  isBelowShare,
  strandedBricks,
} from "../../../brick/cluster/placement/fair-share.ts";
import { stays, takesNew } from "../../../brick/cluster/placement/placement.ts";
import { writingBricks } from "../../../brick/cluster/placement/redundancy.ts";
import {
  fillOf,
  garbageOf,
  isCounting,
  mayTake,
  obeysReleases,
} from "../../../brick/cluster/space/brick-space.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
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

/**
 * Begins class moves if a brick's report shows new data, and flash lacks headroom. `before` is the
 * brick's last record. A brick that has just started looks fuller than it is, and so begins none.
 */
export function withShedding(state: ClusterState, before: BrickRecord): ClusterState {
  const reported = brickOf(state, before.number)!;
  const isFilling =
    [before, reported].every(obeysReleases) &&
    reported.usedBytes > before.usedBytes &&
    garbageOf(reported).storedBytes > garbageOf(before).storedBytes;
  if (!isFilling || !hasFeature(state, "deviceClasses")) return state;
  const bricks = { ...state.bricks };
  for (const brick of Object.values(bricks)) {
    // Flash that turns small writes away grows no more, so only other bricks show that they come.
    const isPressed = brick === reported || (obeysReleases(brick) && !mayTake(brick, "inline"));
    if (isPressed && mustShed(state, brick, brick === reported ? before : brick))
      bricks[brick.number] = { classMove: state.version, ...brick };
  }
  return { ...state, bricks };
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
  const spares = readySpares(state);
  const [rackOf] = domainsOf(state).levels;
  const inPlace = spares.filter(({ number }) => rackOf(number) === rackOf(lost.number));
  const [first] = [...inPlace, ...spares];
  return first === undefined ? state : withSpareUsed(state, first);
}

/**
 * Uses a spare if absent bricks would leave writes with one copy, or in one failure domain.
 * It runs within every command, so no gateway ever sees such a state. The spare is not rebalanced,
 * because a reboot must move no data.
 */
export function withSpareForWrites(state: ClusterState): ClusterState {
  const spares = hasFeature(state, "spareForWrites") ? readySpares(state) : [];
  if (spares.length === 0) return state;
  const { of, count } = domainsOf(state);
  const writing = writingBricks(state).all;
  if (count < 2 || domainCount(state, writing) !== 1) return state;
  if (!volumesIn(state.volumes).some(({ copies }) => copies > 1)) return state;
  const apart = spares.filter(({ number }) => of(number) !== of(writing[0]!));
  const [first] = writing.length === 1 ? [...apart, ...spares] : apart;
  if (first === undefined) return state;
  return { ...state, bricks: { ...state.bricks, [first.number]: { ...first, spare: false } } };
}

/** The spares that could take data now, the largest first. */
function readySpares({ bricks }: ClusterState): BrickRecord[] {
  return Object.values(bricks)
    .filter((brick) => brick.spare && !brick.witness && brick.status === "up")
    .sort((a, b) => b.capacityBytes - a.capacityBytes || a.number - b.number);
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
