import { type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { leavingForSpace } from "../../cluster/full-bricks.ts";
import type { Host } from "../../host/host.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { VolumeOptions } from "../options.ts";
import type { VolumeHooks, VolumeStats } from "../stats.ts";
import type { BrickLatency } from "./brick-latency.ts";

/** Shared by the chunk reader and the chunk writer of one brick. */
export interface ChunkContext {
  readonly host: Host;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly options: VolumeOptions;
  readonly stats: VolumeStats;
  readonly hooks: VolumeHooks;
  readonly health: BrickLatency;
  state(): ClusterState;
}

/** Caches `writingCount` for each version of the brick list, because every write needs it. */
const writingCounts = new WeakMap<ClusterState["bricks"], number>();

/** Counts the reachable bricks, except spares and those leaving because their disk is full. */
export function writingCount(state: ClusterState): number {
  const known = writingCounts.get(state.bricks);
  if (known !== undefined) return known;
  const leaving = leavingForSpace(state);
  let count = 0;
  for (const brick of Object.values(state.bricks)) {
    if (isReachable(brick) && !brick.spare && !leaving.has(brick.number)) count += 1;
  }
  writingCounts.set(state.bricks, count);
  return count;
}

/**
 * How many copies a write must make now. If the volume allows degraded writes, its copy count is
 * capped at the number of writable bricks in the committed cluster state.
 */
export function copiesNeeded(
  state: ClusterState,
  volume: { copies: number; degradedWrites: boolean },
): number {
  if (!volume.degradedWrites) return volume.copies;
  return Math.max(1, Math.min(volume.copies, writingCount(state)));
}
