import { type ClusterState, isReachable, type VolumeRecord } from "../../cluster/cluster-state.ts";
import { writableBytesOn } from "../../cluster/placement/fill-weights.ts";
import { projectOf, quotaOf } from "../../cluster/records/projects.ts";
import { freeBytesOf } from "../../cluster/space/brick-space.ts";
import { costOf } from "../../cluster/volume-codes.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Worker, Workers } from "../../platform/workers.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { VolumeSpace } from "../volume.ts";

/** Computes the space available to a volume from the bricks' usage and its project's quota. */
export function spaceOf(
  state: ClusterState,
  volume: Pick<VolumeRecord, "copies" | "dataFragments" | "project">,
  usedBytes: number,
): VolumeSpace {
  let poolBytes = 0;
  let poolUsedBytes = 0;
  let brickCount = 0;
  const free = new Map<BrickNumber, number>();
  for (const brick of Object.values(state.bricks)) {
    const { status, spare } = brick;
    if (status === "removed" || status === "failed" || spare) continue;
    poolBytes += status === "draining" ? brick.usedBytes : brick.capacityBytes;
    poolUsedBytes += brick.usedBytes;
    if (brick.capacityBytes > 0 && status !== "draining") brickCount += 1;
    if (brick.status !== "up" || !isReachable(brick)) continue;
    free.set(brick.number, freeBytesOf(brick));
  }
  // A cluster with fewer bricks than copies, as a small second site, keeps one on each.
  const copies = Math.min(volume.copies, Math.max(1, brickCount));
  const freeBytes = writableBytesOn(state, free, copies);
  const quota = quotaPoolOf(state, volume);
  if (quota === null) return { usedBytes, freeBytes, poolUsedBytes, poolBytes };
  // Hosts are warned at a share of the pool, so the one with the smaller free share is reported.
  const isTighter = quota.freeBytes * poolBytes <= freeBytes * quota.poolBytes;
  const pool = isTighter ? quota : { poolUsedBytes, poolBytes };
  return { usedBytes, ...pool, freeBytes: Math.min(freeBytes, quota.freeBytes) };
}

/** The quota of the volume's project, in bytes that hosts write to the volume. Null if none. */
export function quotaPoolOf(
  state: ClusterState,
  volume: Pick<VolumeRecord, "copies" | "dataFragments" | "project">,
) {
  const project = projectOf(state, volume);
  const quotaBytes = project && quotaOf(project);
  if (quotaBytes === undefined) return null;
  const poolBytes = Math.floor(quotaBytes / costOf(volume));
  const poolUsedBytes = Math.ceil((project!.usedBytes ?? 0) / costOf(volume));
  return { poolBytes, poolUsedBytes, freeBytes: Math.max(0, poolBytes - poolUsedBytes) };
}

/** How often the totals of mapped bytes are refreshed while callers keep reading them. */
const refreshEveryMs = 1000;
const askedForMs = 10_000;

/**
 * Mapped bytes by branch, summed from the latest reports of the shards' primaries. Only the
 * primaries of the volumes that callers read are asked, or every brick would ask every other.
 */
export class MappedBytes {
  readonly #platform: Platform;
  readonly #state: () => ClusterState;
  readonly #ask: (brick: BrickNumber) => Promise<ReadonlyMap<number, number> | null>;
  /** Each brick's last report about the shards that it leads. */
  readonly #reports = new Map<BrickNumber, ReadonlyMap<number, number>>();
  /** By shard: when a caller last asked about one of its volumes. */
  readonly #askedMs = new Map<number, number>();
  readonly #worker: Worker;

  constructor(deps: {
    platform: Platform;
    workers: Workers;
    state: () => ClusterState;
    /** Fetches a brick's report. Returns null if the brick does not answer. */
    ask: (brick: BrickNumber) => Promise<ReadonlyMap<number, number> | null>;
  }) {
    this.#platform = deps.platform;
    this.#state = deps.state;
    this.#ask = deps.ask;
    this.#worker = deps.workers.add("mapped bytes", () => this.#refresh(), null);
  }

  of({ branch, shards }: VolumeRecord): number {
    for (const shard of shards) this.#askedMs.set(shard, this.#platform.clock.nowMs());
    this.#worker.start();
    let bytes = 0;
    for (const mapped of this.#reports.values()) bytes += mapped.get(branch) ?? 0;
    return bytes;
  }

  close(): void {
    this.#worker.stop();
  }

  async #refresh(): Promise<number | null> {
    const { clock } = this.#platform;
    const leaders = new Set<BrickNumber>();
    for (const [shard, askedMs] of this.#askedMs) {
      if (clock.nowMs() - askedMs < askedForMs) leaders.add(this.#state().shards[shard]!.primary);
      else this.#askedMs.delete(shard);
    }
    if (leaders.size === 0) return null;
    for (const brick of this.#reports.keys()) if (!leaders.has(brick)) this.#reports.delete(brick);
    await Promise.all(
      [...leaders].map(async (brick) => {
        const mapped = await this.#ask(brick);
        if (mapped !== null) this.#reports.set(brick, mapped);
      }),
    );
    return refreshEveryMs;
  }
}
