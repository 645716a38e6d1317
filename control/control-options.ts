import type { BrickHealth, DeviceClass } from "../brick/cluster/brick-reports.ts";
import type { ClusterState } from "../brick/cluster/cluster-state.ts";
import type { MachineFacts } from "../brick/cluster/records/machine-record.ts";
import type { Platform } from "../brick/platform/platform.ts";
import type { Calls } from "../brick/rpc/calls.ts";
import type { FeatureLevels } from "../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../brick/sizes.ts";
import type { Lineage } from "../brick/store/lineage.ts";
import type { Keepalive } from "./membership/keepalive.ts";
import type { MapControl } from "./membership/map-control.ts";
import type { MembershipTiming } from "./membership/membership.ts";
import type { GarbageReport } from "./planning/gc-planner.ts";
import type { OpenRaft } from "./raft/raft-port.ts";
import type { TakeSnapshot } from "./snapshots.ts";
import type { applyEntry } from "./state/committed-entry.ts";

/** What the control plane needs from the rest of its brick. */
export interface ControlOptions {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly superblock: {
    readonly clusterId: string;
    readonly brick: BrickNumber;
    readonly uuid: string;
    readonly boot: number;
    readonly lineage: Lineage;
  };
  readonly addresses: { readonly peer: string; readonly portal: string; readonly api: string };
  readonly domain?: string;
  readonly machine?: MachineFacts;
  readonly deviceClass?: DeviceClass | undefined;
  /** Creates a cluster with this brick as its first. Ignored if the cluster exists. */
  readonly bootstrap?: Bootstrap;
  /** Addresses of other bricks, given at join time. Later starts use the saved addresses. */
  readonly seeds?: ReadonlyMap<BrickNumber, string>;
  /** True if the store lost its log's tail, so its replicas may lack acknowledged writes. */
  readonly cut: boolean;
  readonly map: MapControl;
  /** The feature levels that this brick supports; by default those of its build. */
  readonly levels?: FeatureLevels;
  /** Exits without a restart. Called when the cluster's feature level is too high for the build. */
  refuse(why: string): void;
  space(): Pick<Keepalive, "capacityBytes" | "usedBytes" | "full" | "pressure">;
  /** Reports the garbage that awaits collection, for the keepalive. */
  garbage?(): GarbageReport | undefined;
  marksChecked?(): Keepalive["marksChecked"];
  /** This brick's view of its own health. */
  health(): BrickHealth;
  diskLatency?(): Keepalive["diskLatency"];
  lastHolders?(): Keepalive["lastHolders"];
  isDisconnected?(brick: BrickNumber): boolean;
  /** See `LinkWatch.examine`. */
  examineLink?(brick: BrickNumber, sinceMs: number): boolean;
  /** The uuids of the volumes written since their last recovery point, for the keepalive. */
  changedVolumes?(): readonly string[];
  /** Absent if this brick cannot take snapshots. */
  readonly takeSnapshot?: TakeSnapshot;
  /** Called after each change of the state, once the network's peers have been updated. */
  onState(state: ClusterState): void;
  /** Called when the leader reports this brick removed. Its own state may never show that. */
  onRemoved?(): void;
  /** Called when `isOutOfService` has changed. */
  onOutOfServiceChange?(): void;
  /** Called when the lease changes. The brick may serve until `untilMs` on the host's clock. */
  onLease(untilMs: number): void;
  readonly timing?: Partial<MembershipTiming>;
  readonly openRaft: OpenRaft;
  /** Lets the bricks of a large simulation share the results of this pure function. */
  readonly applyEntry?: typeof applyEntry;
}

/** How a new cluster shards its address map (state/shard-choice.ts). */
export interface Bootstrap {
  /** The number of shards at first. */
  readonly shardCount: number;
  /** The number of map shards that one volume uses, together with its snapshots and clones. */
  readonly shardSpan: number;
  /** How many shards there may be for each brick before volumes share them. Absent: none added. */
  readonly shardsPerBrick?: number;
}
