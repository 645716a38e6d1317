import { branchesReadBy } from "../../brick/cluster/branches.ts";
import {
  type ClusterState,
  isLed,
  isReachable,
  type VolumeRecord,
} from "../../brick/cluster/cluster-state.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { holdsReplica, replicasNow } from "../state/shards/shard-commands.ts";

/**
 * Whether the cluster state shows that the brick is no longer needed: every shard has a primary and
 * no replica on this brick, and no primary is still copying data off draining or lost bricks. The
 * primaries' reports lag slightly, so the result may be premature.
 */
export function looksDrained(state: ClusterState, number: BrickNumber): boolean {
  const isSettled = state.shards.every(
    (shard) => isLed(state, shard) && !holdsReplica(shard, number),
  );
  return isSettled && isRepaired(state);
}

/** Whether all data and the address map appear fully replicated, apart from deferred raises. */
export function looksComplete(state: ClusterState): boolean {
  const wanted = replicasNow(state);
  const isWhole = state.shards.every((shard, number) => {
    const isFull = shard.members.length >= wanted(number) && shard.candidates.length === 0;
    return isFull && isLed(state, shard);
  });
  return isWhole && isRepaired(state);
}

/** Whether further copies are deferred for data that the volume or its history may read. */
export function isRaiseDeferred(state: ClusterState, volume: VolumeRecord): boolean {
  const read = branchesReadBy(state, volume);
  for (const { branch, origins } of state.flattenings ?? []) {
    if (read.has(origins[0]!.branch)) read.add(branch);
  }
  return Object.values(state.bricks)
    .filter(isReachable)
    .map(({ health }) => health.deferredBranches ?? [])
    .some((branches) => branches === "any" || branches.some((branch) => read.has(branch)));
}

function isRepaired({ bricks }: ClusterState): boolean {
  const answering = Object.values(bricks).filter(isReachable);
  return answering.every(({ health }) => health.repairPending === 0);
}
