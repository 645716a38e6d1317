import type { ClusterState, ShardView } from "../../brick/cluster/cluster-state.ts";
import type { Fallback } from "../../brick/cluster/records/fallback.ts";
import type { MergePlan, ReplicaReport } from "../../brick/map/replica/merge-plan.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { ShardStatus } from "./keepalive.ts";

/**
 * The control plane's interface to a brick's map replicas. In the other direction, the map follows
 * the cluster state.
 */
export interface MapControl {
  /** The replicas' reports on their current views; see ShardStatus. */
  shardStatus(): ShardStatus[];
  /**
   * Permanently stops serving reads and commits as the shard's primary in this view. `shardStatus`
   * then reports `released` until a newer view arrives. Idempotent.
   */
  release(shard: number, view: number): void;
  /** Keeps the records that this older state reads, too (stored-state.ts). Null ends that. */
  keepReadersOf(older: ClusterState | null): void;
  /** Durably drops all replicas, because the brick was declared lost and they are stale. */
  discardReplicas(): Promise<void>;
  /** Durably promises to reject views before `view`, then reports the log. Null if it cannot. */
  report(shard: number, view: number): Promise<ReplicaReport | null>;
  /** Plans the merge of logs, if the reports suffice (docs/internals/replication.md). */
  planMerge(request: MergeRequest): PlannedMerge;
  /** Durably merges the replicas' logs, so that this replica can be primary of `view`. */
  mergeLogs(shard: number, view: number, plan: MergePlan): Promise<boolean>;
}

interface MergeRequest {
  /** Bricks that have lost data since they joined, so that their reports may lack entries. */
  readonly damaged: readonly BrickNumber[];
  readonly shard: number;
  /** The new view that the replicas have promised to join. It will begin with the merged log. */
  readonly view: number;
  /** The shard's earlier views whose replicas may hold needed log entries, then the current one. */
  readonly chain: readonly ShardView[];
  readonly reports: ReadonlyMap<BrickNumber, ReplicaReport>;
  /** True if every brick in `chain` has reported or is lost, so that waiting cannot help. */
  readonly everyoneReported: boolean;
  readonly fallback?: Fallback | undefined;
  /** True if an operator has removed all members of the current view. */
  readonly acceptsLoss?: boolean;
}

type PlannedMerge =
  | { ok: true; brick: BrickNumber; plan: MergePlan; fallsBack?: "current" | "outdated" }
  | { ok: false; reason: string };
