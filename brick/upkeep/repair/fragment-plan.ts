import { fragmentName } from "../../chunk/fragment.ts";
import { noOwner } from "../../chunk/owner.ts";
import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { isGone } from "../../cluster/losses.ts";
import { classRankOf, type Wanted } from "../../cluster/placement/device-classes.ts";
import { domainsOf } from "../../cluster/placement/failure-domain.ts";
import { isOpenForUpkeep, stays, takesNew } from "../../cluster/placement/placement.ts";
import {
  type Code,
  fragmentBricks,
  lastingFragmentBricks,
  mayTakeFragment,
  widthOf,
} from "../../cluster/volume-codes.ts";
import type { Extent } from "../../map/table/grain.ts";
import { type HeldChunk, partBytesOf } from "../../map/table/stored-parts.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Relocation } from "./chunk-mover.ts";
import type { RepairTask } from "./repair-plan.ts";

/**
 * Repair and rebalancing of coded chunks. They move single fragments. A chunk keeps its k until a
 * rewrite changes that, and has one parity fragment less than its readers want copies.
 */

/** For each fragment its holder, or 0 if that is leaving, or has too many beside it. */
function soundHolders(state: ClusterState, code: Code, { holders }: HeldChunk): BrickNumber[] {
  const sound: BrickNumber[] = [];
  while (sound.length < widthOf(code)) {
    const brick = holders[sound.length] ?? 0;
    sound.push(stays(state, brick) && mayTakeFragment(state, code, sound, brick) ? brick : 0);
  }
  return sound;
}

export function lacksFragments(state: ClusterState, copies: number, chunk: HeldChunk): boolean {
  return soundHolders(state, { copies, dataFragments: chunk.dataFragments }, chunk).includes(0);
}

/** Plans a task for each fragment that is missing, or must leave its brick or failure domain. */
export function planFragmentRepairs(
  state: ClusterState,
  { copies, deviceClass }: Wanted,
  grain: number,
  extent: Extent,
  mayTake = (_target: BrickNumber) => true,
): (RepairTask | "stuck")[] {
  const { key, holders, dataFragments } = extent;
  const code = { copies, deviceClass, dataFragments };
  const sound = soundHolders(state, code, extent);
  if (!sound.includes(0)) return [];
  const canTake = (brick: BrickNumber) =>
    takesNew(brickOf(state, brick)!) &&
    mayTake(brick) &&
    mayTakeFragment(state, code, holders, brick);
  const isUp = (brick: BrickNumber) => isReachable(brickOf(state, brick));
  // A chunk with exactly k fragments is as close to loss as one with a single copy.
  const living = holders.filter(isUp).length - dataFragments! + 1;
  const isOpen = (brick: BrickNumber) => isOpenForUpkeep(brickOf(state, brick)!) && canTake(brick);
  // Repair cannot wait, so a bypassed brick takes what no other one can.
  const preferred = fragmentBricks(state, code, key, sound, isOpen);
  return fragmentBricks(state, code, key, preferred, canTake, sound).flatMap<RepairTask | "stuck">(
    (target, index) => {
      if (sound[index] !== 0) return [];
      const holder = holders[index] ?? 0;
      const isCrowded = stays(state, holder) && holders.indexOf(holder) === index;
      if (target === 0 || (living < 1 && !isUp(holder))) return isCrowded ? [] : "stuck";
      const lost = holder === 0 || isGone(state, holder);
      const from = stays(state, holder) ? 0 : holder;
      return { ...relocationOf(state, extent, index, target), grain, living, lost, from };
    },
  );
}

/**
 * Plans to move fragments to those bricks that are `rebalancing` and that the key places them on.
 */
export function planFragmentMoves(
  state: ClusterState,
  { copies, deviceClass }: Wanted,
  extent: Extent,
  isRebalancing: (brick: BrickNumber) => boolean,
): Relocation[] {
  const code = { copies, deviceClass, dataFragments: extent.dataFragments };
  const holders = [...extent.holders];
  if (holders.length !== widthOf(code)) return [];
  const ideal = lastingFragmentBricks(state, code, extent.key, holders);
  const [, machineOf] = domainsOf(state).levels;
  const rankOf = (brick: BrickNumber) => classRankOf(state, deviceClass, brick);
  return ideal.filter(isRebalancing).flatMap((target) => {
    // The choice depends on the extent alone, so records that share the chunk still share it after.
    const movable = holders.filter(
      (brick, at) =>
        !ideal.includes(brick) &&
        rankOf(brick) >= rankOf(target) &&
        mayTakeFragment(state, code, holders.with(at, 0), target),
    );
    const from = movable.find((brick) => machineOf(brick) === machineOf(target)) ?? movable[0];
    if (from === undefined) return [];
    const index = holders.indexOf(from);
    holders[index] = target;
    return relocationOf(state, extent, index, target);
  });
}

/** The target copies the fragment from its holder, or else rebuilds it from the other sources. */
export function relocationOf(
  state: ClusterState,
  extent: Extent,
  index: number,
  target: BrickNumber,
): Relocation {
  const { key, holders, dataFragments } = extent;
  const sources = [...new Set([holders[index] ?? 0, ...holders])];
  return {
    key: fragmentName(key, dataFragments!, index),
    owner: noOwner,
    chunkBytes: partBytesOf(extent, index),
    sources: sources.filter((brick) => isReachable(brickOf(state, brick))),
    ...{ targets: [target], kept: [], full: true },
  };
}

/** The smallest sets of bricks whose loss would lose the chunk, if it has too few fragments. */
export function fatalSets(state: ClusterState, copies: number, chunk: HeldChunk): BrickNumber[][] {
  const code = { copies };
  const left = [...new Set(chunk.holders)].filter((brick) => brick && !isGone(state, brick));
  const isApart = left.every((brick, at) => mayTakeFragment(state, code, left.slice(0, at), brick));
  const size = left.length - chunk.dataFragments! + 1;
  const isThin = size < Math.max(2, copies) || !isApart;
  left.sort((a, b) => a - b);
  return isThin && size > 0 ? subsetsOf(left, size) : [];
}

function subsetsOf(bricks: readonly BrickNumber[], size: number): BrickNumber[][] {
  if (size === 0) return [[]];
  return bricks.flatMap((first, at) =>
    subsetsOf(bricks.slice(at + 1), size - 1).map((rest) => [first, ...rest]),
  );
}
