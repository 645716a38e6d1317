import {
  type ClusterState,
  isReachable,
  replicasOf,
  type ShardRecord,
} from "../../brick/cluster/cluster-state.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { CopyJob } from "../../brick/upkeep/copies/copy-job.ts";
import { copyStats } from "../../brick/upkeep/copies/copy-report.ts";
import { holdsReplica, isDamaged } from "../state/shards/shard-commands.ts";

/**
 * Whether the cluster would stop serving without this brick: its vote makes the quorum, or it has
 * the last replica of a shard. The bricks in `gone` count as down.
 */
export function isNeeded(
  state: ClusterState,
  number: BrickNumber,
  gone: ReadonlySet<BrickNumber>,
): boolean {
  if (isVoteNeeded(state, number, gone)) return true;
  const stays = (other: BrickNumber) =>
    other !== number && !gone.has(other) && isReachable(state.bricks[other]);
  return state.shards.some((shard) => holdsReplica(shard, number) && !isServedBy(shard, stays));
}

/** Whether this brick's vote makes the quorum. The bricks in `gone` count as down. */
export function isVoteNeeded(
  state: ClusterState,
  number: BrickNumber,
  gone: ReadonlySet<BrickNumber>,
): boolean {
  const voters = Object.values(state.bricks).filter(({ voter }) => voter);
  const left = voters.filter(
    (it) => it.number !== number && !gone.has(it.number) && isReachable(it),
  );
  return voters.some((it) => it.number === number) && 2 * left.length <= voters.length;
}

/** The impaired bricks that are down with data of which no running brick has a copy, if any. */
export function lastHolders(state: ClusterState, repair: CopyJob): BrickNumber[] | undefined {
  const out = Object.values(state.bricks).filter((it) => it.impairment && !isReachable(it));
  if (out.length === 0) return undefined;
  const { thinHolders, singleHolders } = copyStats(repair, state);
  const unread = thinHolders.filter(
    (bricks) => !bricks.some((it) => isReachable(state.bricks[it])),
  );
  const holders = new Set([...singleHolders, ...unread.flat()]);
  return out.map(({ number }) => number).filter((number) => holders.has(number));
}

/** Whether these bricks have a complete replica, or can merge one from the logs of each view. */
function isServedBy(shard: ShardRecord, stays: (brick: BrickNumber) => boolean): boolean {
  const isSound = (brick: BrickNumber) => stays(brick) && !isDamaged(shard, brick);
  if (shard.members.some(isSound)) return true;
  const views = [...shard.chain, shard];
  return [views[0]!.members, ...views.map(replicasOf)].every((bricks) => bricks.some(isSound));
}
