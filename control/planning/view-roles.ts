import {
  brickOf,
  type ClusterState,
  isLed,
  type ShardRecord,
} from "../../brick/cluster/cluster-state.ts";
import { leavingForSpace } from "../../brick/cluster/placement/full-bricks.ts";
import { isOutOfSpace } from "../../brick/cluster/space/brick-space.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { isIrreplaceable } from "../state/shards/fallbacks.ts";
import { isDamaged } from "../state/shards/shard-commands.ts";

/** What the cluster state alone says about the roles that bricks may have in a shard's views. */

/** Whether the primary of the view may go on leading it. */
export function primaryMayLead(state: ClusterState, shard: ShardRecord): boolean {
  return isLed(state, shard) && !isDamaged(shard, shard.primary);
}

/** Whether the shard has as many complete members as wanted, and no candidate catching up. */
export function isFullyReplicated(shard: ShardRecord, wanted: number): boolean {
  return shard.candidates.length === 0 && shard.members.length >= wanted;
}

/**
 * Whether the shard's candidates get no older records, since the shard would then be whole in one
 * failure domain, and drop its replica in another. Members that drain or are out of space must be
 * replaced all the same.
 */
export function waitsForOtherDomain(
  state: ClusterState,
  shard: ShardRecord,
  members: readonly BrickNumber[],
): boolean {
  const mustGo = (brick: BrickNumber) =>
    isDraining(state, brick) || isOutOfSpace(brickOf(state, brick)!);
  const earlier = [...shard.chain, shard].flatMap((view) => view.members);
  return earlier.some((brick) => isIrreplaceable(state, brick)) && !members.some(mustGo);
}

/** The bricks that are up, but are replaced in their views as if they were down. */
export function leavingBricks(state: ClusterState): ReadonlySet<BrickNumber> {
  const bypassed = Object.values(state.bricks).flatMap((it) => (it.isBypassed ? it.number : []));
  return new Set([...leavingForSpace(state), ...bypassed]);
}

/** Whether the brick can take a new replica. */
export function takesReplicas(state: ClusterState, number: BrickNumber): boolean {
  const brick = brickOf(state, number)!;
  return !isOutOfSpace(brick) && !brick.isBypassed;
}

/** Whether the brick is bypassed, and will soon be either down or back. */
export function isBrieflyBypassed(state: ClusterState, number: BrickNumber): boolean {
  const brick = brickOf(state, number);
  return brick?.isBypassed === true && brick.impairment !== "slow";
}

export function isDraining(state: ClusterState, number: BrickNumber): boolean {
  return brickOf(state, number)?.status === "draining";
}

export function isStopping(state: ClusterState, number: BrickNumber): boolean {
  return brickOf(state, number)?.isStopping === true;
}

/** Whether the brick drains or stops, so that it would soon have to give a shard's lead back. */
export function isOnItsWayOut(state: ClusterState, number: BrickNumber): boolean {
  return isDraining(state, number) || isStopping(state, number);
}
