import { blake3 } from "../../blake3.ts";
import type { BrickNumber } from "../../sizes.ts";
import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  isReachable,
  usedShareOf,
  widenedVolumes,
} from "../cluster-state.ts";
import { domainsFor } from "./failure-domain.ts";
import { isLargeDomain, isLasting, isOpenForUpkeep } from "./placement.ts";

/** Rebalancing stops once a brick's used fraction is within this of the others' average. */
const balancedShare = 1 / 20;

/** The used bytes at which rebalancing onto this brick is complete. */
export function shareBytesOf(state: ClusterState, brick: BrickRecord): number {
  const others = Object.values(state.bricks).filter(
    (other) => isLasting(other) && other.number !== brick.number,
  );
  return Math.max(0, usedShareOf(others) - balancedShare) * brick.capacityBytes;
}

export function isBelowShare(state: ClusterState, brick: BrickRecord): boolean {
  return brick.usedBytes < shareBytesOf(state, brick);
}

/**
 * The bricks whose free space new data cannot use, because the other copies have nowhere to go.
 * Rebalancing onto them frees space on the full bricks. Hosts wait for that, so a brick counts only
 * if it can reach its share: pins, a rebuild, or the size of its failure domain may prevent it.
 */
export function strandedBricks(state: ClusterState): BrickRecord[] {
  const all = Object.values(state.bricks);
  if (state.rebalance === "off" || !all.some(({ full }) => full)) return [];
  if (all.some(({ moving, pressure }) => moving || pressure?.outOfSpace)) return [];
  const volumes = Object.values(state.volumes);
  if (widenedVolumes(state).length > 0) return [];
  const copies = volumes.reduce((most, volume) => Math.max(most, volume.copies), 0);
  const lasting = all.filter(isLasting);
  const withSpace = lasting.filter(({ full }) => !full);
  if (withSpace.length >= copies) return [];
  const of = domainsFor(state, copies);
  const pins = new Set(volumes.map(({ pin }) => pin));
  return withSpace.filter((brick) => {
    // A brick with a pinned copy may give nothing away, and keeps that volume off its neighbours.
    const sharing = lasting.filter((other) => other === brick || !pins.has(other.number));
    const domain = lasting.filter(({ number }) => of(number) === of(brick.number));
    if (sharing.length < copies || domain.some((other) => !sharing.includes(other))) return false;
    return isBelowShare(state, brick) && !isLargeDomain(domain, sharing, copies);
  });
}

/** The bricks that rebalancing can move chunks to now, comma-separated (empty if none). */
export function rebalancingBricks(state: ClusterState): string {
  return Object.values(state.bricks)
    .filter(({ number }) => isRebalancing(state, number))
    .map(({ number }) => number)
    .join(",");
}

/** The bricks that are expected back. A pass leaves their chunks where they are. */
function awayBricks(state: ClusterState): BrickNumber[] {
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
