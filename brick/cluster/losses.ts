import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  keptVolumes,
  replicasOf,
  type ShardRecord,
  shardsOfFamily,
  type VolumeRecord,
} from "./cluster-state.ts";
import type { AuditRecord, ShardLoss } from "./loss-records.ts";
import { mayHoldChunks } from "./placement.ts";

/** What the cluster state tells of lost data. */

export function auditOf({ audit }: ClusterState): AuditRecord {
  return audit ?? { round: 0, shards: {} };
}

/** Whether the shard has not been audited since that was last asked for. */
export function isAuditDue(state: ClusterState, shard: number): boolean {
  const { round, shards } = auditOf(state);
  return (shards[shard]?.round ?? 0) < round;
}

/** What audits have found, of the shards in which they found anything. */
export function shardLosses(state: ClusterState): ShardLoss[] {
  return Object.values(auditOf(state).shards).flatMap(({ loss }) => loss ?? []);
}

/** Whether every brick that may hold records of the shard is gone for good. */
export function isShardLost(state: ClusterState, shard: ShardRecord): boolean {
  if (!isGone(state, shard.primary)) return false;
  return [shard, ...shard.chain].flatMap(replicasOf).every((number) => isGone(state, number));
}

/** Whether the brick is an older copy of itself, and has not fetched all that it lacks yet. */
export function isRefilling(brick: BrickRecord | undefined): boolean {
  return brick?.setBack?.isRefilled === false;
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

/** The volumes, in use or deleted, of which a part lies in one of these shards. */
export function volumesIn(state: ClusterState, shards: readonly number[]): VolumeRecord[] {
  return keptVolumes(state).filter(({ family }) =>
    shardsOfFamily(state, family).some((shard) => shards.includes(shard)),
  );
}

/**
 * How many copies all data of the volume have at least. Of a brick that was lost, nobody knows
 * which volumes had copies there, so it counts for each of them until every copy is made again. But
 * a volume that an audit shows to be complete has at least one.
 */
export function copiesLeft(state: ClusterState, volume: VolumeRecord): number {
  const isLost = (brick: BrickRecord) => brick.moving && !mayHoldChunks(brick);
  const lostCount = Object.values(state.bricks).filter(isLost).length;
  const left = (volume.copiesMade ?? volume.copies) - lostCount;
  if (left > 0) return left;
  const isFound = (shard: number) => {
    const loss = auditOf(state).shards[shard]?.loss;
    const isHit = loss?.isPartial || loss?.branches.some(({ branch }) => branch === volume.branch);
    return !isHit && !isAuditDue(state, shard) && !isShardLost(state, state.shards[shard]!);
  };
  return shardsOfFamily(state, volume.family).every(isFound) ? 1 : 0;
}
