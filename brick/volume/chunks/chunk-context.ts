import type { ClusterState } from "../../cluster/cluster-state.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { VolumeOptions } from "../options.ts";
import type { VolumeHooks, VolumeStats } from "../stats.ts";
import type { BrickLatency } from "./brick-latency.ts";

/** Shared by the chunk reader and the chunk writer of one brick. */
export interface ChunkContext {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly options: VolumeOptions;
  readonly stats: VolumeStats;
  readonly hooks: VolumeHooks;
  readonly health: BrickLatency;
  state(): ClusterState;
}
