import {
  type ClusterState,
  isReachable,
  type ShardRecord,
} from "../../brick/cluster/cluster-state.ts";
import { mayHoldChunks } from "../../brick/cluster/placement/placement.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { replicasNow } from "../state/shards/shard-commands.ts";

/** A period in which the cluster is healthy and idle. `bootSum` changes if any brick restarts. */
export interface Quiescence {
  readonly sinceMs: number;
  readonly bootSum: number;
}

/**
 * Whether the cluster is healthy and idle: every brick not declared lost is up and sends
 * keepalives, none is draining or repairing, and every shard has exactly its complete replicas.
 */
function isQuiescent(state: ClusterState, heard: ReadonlySet<BrickNumber>): boolean {
  const wanted = replicasNow(state);
  const isAtRest = (shard: ShardRecord, number: number) => {
    const { members, candidates, chain, damaged, interrupted } = shard;
    const missing = candidates.length + chain.length + damaged.length;
    return members.length === wanted(number) && missing === 0 && !interrupted;
  };
  const bricks = Object.values(state.bricks).filter(mayHoldChunks);
  return (
    bricks.every(
      (brick) =>
        brick.status === "up" &&
        isReachable(brick) &&
        brick.impairment === undefined &&
        heard.has(brick.number) &&
        brick.health.repairPending === 0,
    ) && state.shards.every(isAtRest)
  );
}

/** Continues or starts a period in which the cluster is healthy and idle; null if it is not. */
export function nextQuiescence(
  period: Quiescence | null,
  state: ClusterState,
  heard: ReadonlySet<BrickNumber>,
  nowMs: number,
): Quiescence | null {
  if (!isQuiescent(state, heard)) return null;
  // A quick restart may go unnoticed. Boot numbers only grow, so their sum reveals it.
  const bootSum = Object.values(state.bricks).reduce((sum, { boot }) => sum + boot, 0);
  return period?.bootSum === bootSum ? period : { sinceMs: nowMs, bootSum };
}
