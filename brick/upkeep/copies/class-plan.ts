import { brickOf, type ClusterState } from "../../cluster/cluster-state.ts";
import type { Wanted } from "../../cluster/placement/device-classes.ts";
import { isCloser } from "../../cluster/placement/failure-domain.ts";
import { shareMachine } from "../../cluster/placement/machines.ts";
import { isOpenForUpkeep, repairPlacement } from "../../cluster/placement/placement.ts";
import { compare, type Redundancy } from "../../cluster/placement/redundancy.ts";
import { mayTakeFragment } from "../../cluster/volume-codes.ts";
import type { Extent } from "../../map/table/grain.ts";
import { copyBytesOf } from "../../map/table/stored-parts.ts";
import type { BrickNumber } from "../../sizes.ts";
import { areAllUp } from "../repair/balance-plan.ts";
import type { Relocation } from "../repair/chunk-mover.ts";
import { relocationOf } from "../repair/fragment-plan.ts";

/** Which copies are to leave, and where they may go. No brick may be both. */
export interface ClassChange {
  mustLeave(holder: BrickNumber): boolean;
  mayTake(target: BrickNumber): boolean;
}

/**
 * Plans to move a chunk's copies or fragments to another class, within their machine if possible.
 * A move never reduces the number of failure domains, or takes a copy from a pinned brick.
 */
export function planClassMoves(
  state: ClusterState,
  wanted: Redundancy,
  extent: Extent,
  change: ClassChange,
): Relocation[] {
  const { key, owner, holders, dataFragments } = extent;
  const leaving = holders.filter((it) => change.mustLeave(it) && !wanted.pins.includes(it));
  if (leaving.length === 0 || !areAllUp(state, extent)) return [];
  if (dataFragments !== undefined) {
    return holdersAfter(state, wanted, extent, leaving, change).flatMap((brick, at) =>
      brick === holders[at] ? [] : relocationOf(state, extent, at, brick),
    );
  }
  // A move that was cut short lists old and new copies. The surplus ones need no replacement.
  const staying = holders.filter((holder) => !leaving.includes(holder));
  const { surplus } = compare(state, wanted, [...staying, ...leaving]);
  const needed = holders.filter((it) => staying.includes(it) || !surplus.includes(it));
  const after = holdersAfter(state, wanted, { ...extent, holders: needed }, leaving, change);
  const kept = holders.filter((holder) => after.includes(holder));
  if (kept.length === holders.length) return [];
  const targets = after.filter((brick) => !holders.includes(brick));
  const chunkBytes = copyBytesOf(extent);
  return [{ key, owner, chunkBytes, targets, sources: holders, kept, full: true }];
}

function holdersAfter(
  state: ClusterState,
  wanted: Wanted,
  { key, holders, dataFragments }: Extent,
  leaving: readonly BrickNumber[],
  { mayTake }: ClassChange,
): BrickNumber[] {
  const open = repairPlacement(state, wanted)
    .orderNear(key, holders)
    .filter((brick) => isOpenForUpkeep(brickOf(state, brick)!) && mayTake(brick));
  const after = [...holders];
  // Each fragment moves by itself, so its place must also suit the others where they are now.
  const fits = (at: number, target: BrickNumber) =>
    [after, ...(dataFragments ? [holders] : [])].every(
      (before) =>
        !before.includes(target) &&
        !isCloser(state, before, before.with(at, target)) &&
        (!dataFragments || mayTakeFragment(state, wanted, before.with(at, 0), target)),
    );
  for (const isLocal of [true, false]) {
    for (const from of leaving.filter((brick) => after.includes(brick))) {
      const at = after.indexOf(from);
      after[at] =
        open.find((to) => shareMachine(state, from, to) === isLocal && fits(at, to)) ?? from;
    }
  }
  return after;
}
