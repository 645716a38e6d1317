import type { Branches } from "../../cluster/branches.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import type { MapRecord, RecordRedundancy } from "../../cluster/placement/redundancy.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import type { Extent } from "../../map/table/grain.ts";
import type { HeldChunk } from "../../map/table/stored-parts.ts";
import type { CopyUrgency } from "../repair/copy-messages.ts";
import type { Finding } from "./backlog.ts";

/** One reason to copy chunks. A row only decides; copy-job.ts walks, copies and counts. */
export interface CopyRow {
  /** The name of its worker in `endisk status --all`. */
  readonly name: string;
  /** The priority of its copies at the receiving brick, and the space that they may take there. */
  readonly urgency: CopyUrgency;
  /** The counter of the bytes that it copies, unless they replace a lost copy. */
  readonly counter: "rebalanceBytes" | "pinBytes" | "classBytes";
  /** See `CycleRules`. The pass is repeated if a move fails, or a finding is "waiting". */
  readonly skipsScans?: boolean;
  /** Other pauses than the defaults of copy-walk.ts. */
  readonly retryMs?: number;
  readonly stuckScanMs?: number;
  /** A fingerprint of what the plans for a shard depend on. Null if there is nothing to do. */
  goalsIn(state: ClusterState): (shard: number) => string | null;
  /** A fingerprint whose change calls for another scan, while the last one stays valid. */
  refreshIn?(state: ClusterState): string;
  /** False while its moves must wait. */
  mayAct?(state: ClusterState, job: JobFacts): boolean;
  plan(entry: TableEntry, facts: RecordFacts): Finding[];
  /** Judges a chunk that a commit has just put into the map, perhaps behind the scan. */
  judgeNew?(record: MapRecord, chunk: HeldChunk, facts: RecordFacts): Finding[];
}

export interface JobFacts {
  /** Whether repair has copies that it can make now. */
  readonly isRepairing: boolean;
  /** This primary's shards that may have repairs left, or raises that are not deferred. */
  pendingShards(): number[];
  /** The time since the last sign of hosts. */
  quietMs(): number;
}

export interface RecordFacts {
  readonly state: ClusterState;
  readonly branches: Branches;
  readonly replica: Replica;
  /** What the record's readers want. Rows never see a record that nobody reads. */
  readonly wanted: RecordRedundancy;
  /** Whether the loss check has found no copy. A move would fail, and be retried for ever. */
  isLost(extent: Extent): boolean;
  /** Whether the chunk is lost and no volume or snapshot in that shard still references it. */
  isWrittenOff(replica: Replica, key: Buffer): boolean;
}
