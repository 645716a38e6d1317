import { blake3 } from "../../blake3.ts";
import { hasFeature } from "../../rpc/feature-level.ts";
import type { BrickNumber } from "../../sizes.ts";
import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  isReachable,
  usedShareOf,
} from "../cluster-state.ts";
import { isOutOfSpace, mayTake } from "../space/brick-space.ts";
import { widthOf } from "../volume-codes.ts";
import { domainsOf, lacksSecondDomain, numbersOf } from "./failure-domain.ts";
import { isLargeDomain, isLasting, isOpenForUpkeep } from "./placement.ts";

/** Rebalancing stops once a brick's used fraction is within this of the others' average. */
const balancedShare = 1 / 20;
/** Used bytes include garbage and the map, so this much of a whole copy counts as all of it. */
const wholeCopyShare = 0.95;

/** The used bytes at which rebalancing onto this brick is complete. */
export function shareBytesOf(state: ClusterState, brick: BrickRecord): number {
  const others = Object.values(state.bricks).filter(
    (other) => isLasting(other) && other.number !== brick.number,
  );
  // Preferences fill the classes unevenly. The cluster's mean serves a brick whose class is new.
  const alike = others.filter(({ deviceClass }) => deviceClass === brick.deviceClass);
  const classShare = hasFeature(state, "deviceClasses") ? usedShareOf(alike) : 0;
  return (
    Math.max(0, Math.max(classShare, usedShareOf(others)) - balancedShare) * brick.capacityBytes
  );
}

export function isBelowShare(state: ClusterState, brick: BrickRecord): boolean {
  return brick.usedBytes < shareBytesOf(state, brick);
}

/** The bricks that hosts cannot use, or that a drain or a rebuild cannot while one is running. */
export function closedBricks(state: ClusterState): BrickRecord[] {
  const all = Object.values(state.bricks);
  // This decides how `beginRebalance` is applied, so all bricks must agree on it.
  const isMoving = hasFeature(state, "rebalancingForRepair") && all.some(({ moving }) => moving);
  return all.filter((brick) => brick.full || (isMoving && !mayTake(brick, "repair")));
}

/**
 * The bricks whose free space new data cannot use, because the other copies have nowhere to go.
 * Rebalancing onto them frees space on the full bricks. Hosts wait for that, until a pass has found
 * nothing more to move (`isAllMoved`).
 */
export function strandedBricks(state: ClusterState): BrickRecord[] {
  const all = Object.values(state.bricks);
  const closed = closedBricks(state);
  if (state.rebalance === "off" || closed.length === 0) return [];
  if (all.some(isOutOfSpace)) return [];
  const volumes = Object.values(state.volumes);
  const copies = volumes.reduce((most, volume) => Math.max(most, volume.copies), 0);
  const lasting = all.filter(isLasting);
  const withSpace = lasting.filter((brick) => !closed.includes(brick));
  const isOneDomain = lacksSecondDomain(state, numbersOf(withSpace), copies, numbersOf(lasting));
  // Drains and rebuilds go first. But a drain may itself wait for space in a second domain.
  if (!isOneDomain && (withSpace.length >= copies || all.some(({ moving }) => moving))) return [];
  // A large brick or domain has space left even with a part of every chunk, and hosts would wait
  // for a pass in vain. The state does not say which volume has the data, and a wait is better
  // than a wrong refusal, so the narrowest volume decides.
  const pick = hasFeature(state, "rebalancingForRepair") ? Math.min : Math.max;
  const width = volumes.length === 0 ? 1 : pick(...new Set(volumes.map(widthOf)));
  const usedBytesOf = (some: BrickRecord[]) => some.reduce((sum, it) => sum + it.usedBytes, 0);
  const wholeCopyBytesMin = usedBytesOf(lasting) / width;
  const { strictOf, levels } = domainsOf(state);
  const of = isOneDomain ? strictOf! : levels[2];
  const mayHaveEveryChunk = (brick: BrickRecord) => {
    const group = lasting.filter(({ number }) => of(number) === of(brick.number));
    return (
      isLargeDomain(group, lasting, copies) &&
      usedBytesOf(group) >= wholeCopyShare * wholeCopyBytesMin
    );
  };
  return withSpace.filter((brick) => isBelowShare(state, brick) && !mayHaveEveryChunk(brick));
}

/** Rebalancing does not wait for idle hosts while they, or missing copies, need the space. */
export function waitsForIdleHosts(state: ClusterState): boolean {
  return state.rebalance === "idle" && closedBricks(state).length === 0;
}

/** The bricks that rebalancing can move chunks to now, comma-separated (empty if none). */
export function rebalancingBricks(state: ClusterState): string {
  return Object.values(state.bricks)
    .filter(({ number }) => isRebalancing(state, number))
    .map(({ number }) => number)
    .join(",");
}

/** The bricks that are expected back. A pass leaves their chunks where they are. */
export function awayBricks(state: ClusterState): BrickNumber[] {
  return Object.values(state.bricks)
    .filter((brick) => isLasting(brick) && !isReachable(brick))
    .map(({ number }) => number);
}

/** A fingerprint of what a pass of rebalancing depends on. Null if no brick is being filled. */
export function balanceGoal(state: ClusterState): string | null {
  const targets = rebalancingBricks(state);
  if (targets === "") return null;
  return blake3(Buffer.from(`${targets} without ${awayBricks(state)}`)).toString("hex", 0, 8);
}

export function isRebalancing(state: ClusterState, number: BrickNumber): boolean {
  const brick = brickOf(state, number);
  return brick?.rebalancing === true && isOpenForUpkeep(brick);
}

/** Whether every shard has had a pass of rebalancing that left no chunk to move. */
export function isAllMoved(state: ClusterState): boolean {
  const goal = balanceGoal(state);
  const shardCount = Object.values(state.bricks)
    .filter((brick) => isReachable(brick) && brick.health.balanced?.goal === goal)
    .reduce((sum, { health }) => sum + health.balanced!.shardCount, 0);
  return goal !== null && shardCount >= state.shards.length && awayBricks(state).length === 0;
}
