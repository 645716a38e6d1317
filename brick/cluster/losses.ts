import { copiesMadeOf } from "./branches.ts";
import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  keptVolumes,
  replicasOf,
  type ShardRecord,
  type VolumeRecord,
} from "./cluster-state.ts";
import { mayHoldChunks } from "./placement/placement.ts";
import { bytesIn, type LossChecksRecord, type ShardLoss } from "./records/loss-records.ts";

/** Queries of the cluster state about lost data. */

export function lossChecksOf({ lossChecks }: ClusterState): LossChecksRecord {
  return lossChecks ?? { round: 0, shards: {} };
}

/** Whether the shard has not yet been checked in the current round. */
export function isLossCheckDue(state: ClusterState, shard: number): boolean {
  const { round, shards } = lossChecksOf(state);
  return (shards[shard]?.round ?? 0) < round;
}

/** The losses that loss checks have found, one for each affected shard. */
export function shardLosses(state: ClusterState): ShardLoss[] {
  return Object.values(lossChecksOf(state).shards).flatMap(({ loss }) => loss ?? []);
}

/** Whether a shard lacks more chunks than it could list, and nothing reads the listed ones. */
export function hasUnnamedLoss(state: ClusterState): boolean {
  return shardLosses(state).some((loss) => loss.isPartial && loss.chunks === 0);
}

/** What the volume lacks as it is now, for each shard in which it lacks something. */
export function presentLosses(state: ClusterState, volume: VolumeRecord) {
  return volume.shards.flatMap((shard) => {
    const { round, loss } = lossChecksOf(state).shards[shard] ?? { round: 0 };
    const lost = loss?.branches.find(({ branch }) => branch === volume.branch)?.present;
    if (!lost?.bytes) return [];
    return {
      shard,
      round,
      ...lost,
      isListed: !loss!.isPartial && bytesIn(lost.ranges) >= lost.bytes,
    };
  });
}

/** Whether a shard of the volume has lost more than it could list, which may be in the volume. */
export function mayHaveUnlistedLoss(state: ClusterState, { shards }: VolumeRecord): boolean {
  return shards.some((shard) => lossChecksOf(state).shards[shard]?.loss?.isPartial);
}

/** Whether every brick that may hold records of the shard is gone for good. */
export function isShardLost(state: ClusterState, shard: ShardRecord): boolean {
  if (!isGone(state, shard.primary)) return false;
  return [shard, ...shard.chain].flatMap(replicasOf).every((number) => isGone(state, number));
}

/** Whether a shard of the volume is lost. No snapshot of such a volume can be taken. */
export function hasLostMap(state: ClusterState, { shards }: VolumeRecord): boolean {
  return shards.some((shard) => isShardLost(state, state.shards[shard]!));
}

/** Whether the brick started from an older copy of its folder and is still refetching chunks. */
export function isRefilling(brick: BrickRecord | undefined): boolean {
  return brick?.rolledBack?.isRefilled === false;
}

/** The numbers of the shards whose bricks are all gone for good. */
export function lostShards(state: ClusterState): number[] {
  return [...state.shards.keys()].filter((at) => isShardLost(state, state.shards[at]!));
}

/** Whether the brick was removed, or counts as lost. */
export function isGone(state: ClusterState, number: number): boolean {
  const brick = brickOf(state, number);
  return brick === undefined || !mayHoldChunks(brick);
}

/** The volumes, live or deleted, that use any of these shards. */
export function volumesIn(state: ClusterState, shards: readonly number[]): VolumeRecord[] {
  return keptVolumes(state).filter((volume) =>
    volume.shards.some((shard) => shards.includes(shard)),
  );
}

/**
 * A lower bound on how many copies the volume's data has. It is unknown which volumes had data on a
 * lost brick, so each such brick counts as a lost copy of every volume until it is rebuilt. The
 * result is at least 1 if a loss check has found all of the volume's data.
 */
export function copiesLeft(state: ClusterState, volume: VolumeRecord): number {
  const isLost = (brick: BrickRecord) => brick.moving && !mayHoldChunks(brick);
  const lostCount = Object.values(state.bricks).filter(isLost).length;
  const left = copiesMadeOf(volume) - lostCount;
  if (left > 0) return left;
  const isFound = (shard: number) => {
    const loss = lossChecksOf(state).shards[shard]?.loss;
    const isHit = loss?.isPartial || loss?.branches.some(({ branch }) => branch === volume.branch);
    return !isHit && !isLossCheckDue(state, shard) && !isShardLost(state, state.shards[shard]!);
  };
  return volume.shards.every(isFound) ? 1 : 0;
}
