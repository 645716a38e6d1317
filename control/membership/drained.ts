import { type ClusterState, isLed, isReachable } from "../../brick/cluster/cluster-state.ts";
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

/** Whether all data and all shards of the address map appear fully replicated. */
export function looksComplete(state: ClusterState): boolean {
  const wanted = replicasNow(state);
  const isWhole = state.shards.every((shard, number) => {
    const isFull = shard.members.length >= wanted(number) && shard.candidates.length === 0;
    return isFull && isLed(state, shard);
  });
  const isDeferred = Object.values(state.bricks).some(
    (brick) => isReachable(brick) && brick.health.isRaiseDeferred,
  );
  return isWhole && !isDeferred && isRepaired(state);
}

function isRepaired({ bricks }: ClusterState): boolean {
  const answering = Object.values(bricks).filter(isReachable);
  return answering.every(({ health }) => health.repairPending === 0);
}
