import type { ShardView } from "../../brick/cluster/cluster-state.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { ShardStatus } from "./keepalive.ts";

/**
 * The control plane's interface to a brick's map replicas. Recovery reports and merge plans are
 * opaque to the control plane. In the other direction, the map follows the cluster state.
 */
export interface MapControl {
  /** The replicas' reports on their current views; see ShardStatus. */
  shardStatus(): ShardStatus[];
  /**
   * Permanently stops serving reads and commits as primary of this view. `shardStatus` then reports
   * `released` until a newer view arrives. Idempotent.
   */
  release(shard: number, view: number): void;
  /** Durably drops all replicas, because the brick was declared lost and they are stale. */
  discardReplicas(): Promise<void>;
  /** Durably promises the view, then reports what the replica holds. Null if it cannot promise. */
  report(shard: number, view: number): Promise<Buffer | null>;
  /** Plans the merge of logs, if the reports suffice (docs/internals/replication.md). */
  planMerge(request: MergeRequest): MergePlan;
  /** Merges the logs durably under the promised view, so that this replica may lead it. */
  mergeLogs(shard: number, view: number, plan: Buffer): Promise<boolean>;
}

interface MergeRequest {
  /** Bricks that have lost data since they joined, so that their reports may lack entries. */
  readonly damaged: readonly BrickNumber[];
  readonly shard: number;
  /** The promised view, which will begin with the merged log. */
  readonly view: number;
  /** The shard's chain of earlier views, followed by the current view. */
  readonly chain: readonly ShardView[];
  readonly reports: ReadonlyMap<BrickNumber, Buffer>;
  /** True if every brick of the chain has reported or is lost, so that waiting cannot help. */
  readonly everyoneReported: boolean;
}

export type MergePlan =
  | { ok: true; brick: BrickNumber; plan: Buffer }
  | { ok: false; reason: string };
