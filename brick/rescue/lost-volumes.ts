import { runOf, type VolumeRecord } from "../cluster/cluster-state.ts";
import { newWwn } from "../cluster/wwn.ts";
import { hasChunk, hasStoredChunk } from "../map/table/grain.ts";
import { grainBytes } from "../sizes.ts";
import type { MergedShard } from "./merged-shard.ts";

/** The shards that hold a volume's address map. */
export interface VolumeShards {
  readonly all: readonly number[];
  /** The shard that maps the grain, or null if no shard has data in that region of the volume. */
  of(grain: number): number | null;
}

/** A volume that only the address map still knows: the cluster state has no record of it. */
export interface LostVolume {
  readonly record: VolumeRecord;
  readonly shards: VolumeShards;
}

interface FoundBranch {
  endGrain: number;
  keyDomain: number | undefined;
  /** The shard of each region (`grainsPerShardRun` grains) that has data, by region number. */
  readonly shardByRun: Map<number, number>;
}

/**
 * Finds volumes that have data in the map under a branch number (the map's id for a volume) of
 * `firstBranch` or higher. Each is named after that number, and ends at its last mapped grain.
 */
export function findLostVolumes(
  shards: ReadonlyMap<number, MergedShard>,
  firstBranch: number,
): LostVolume[] {
  const branches = new Map<number, FoundBranch>();
  for (const [shard, merged] of shards) {
    for (const { branch, grain, extents } of merged.recordsFrom(firstBranch)) {
      if (!extents.some(hasChunk)) continue;
      let found = branches.get(branch);
      if (found === undefined) {
        found = { endGrain: 0, keyDomain: undefined, shardByRun: new Map() };
        branches.set(branch, found);
      }
      // A mark of lost data has no key domain, even in an encrypted volume.
      found.keyDomain ??= extents.find(hasStoredChunk)?.keyDomain;
      found.endGrain = Math.max(found.endGrain, grain + 1);
      found.shardByRun.set(runOf(grain), shard);
    }
  }
  return [...branches]
    .sort(([a], [b]) => a - b)
    .map(([branch, found]) => lostVolume(branch, found));
}

function lostVolume(branch: number, { endGrain, keyDomain, shardByRun }: FoundBranch): LostVolume {
  const record: VolumeRecord = {
    name: `branch-${branch}`,
    uuid: branch.toString(16).padStart(32, "0"),
    wwn: newWwn("", "", branch),
    sizeBytes: endGrain * grainBytes,
    copies: 1,
    degradedWrites: false,
    branch,
    family: branch,
    shards: [...new Set(shardByRun.values())],
    generation: 1,
    origins: [],
    readOnly: true,
    ...(keyDomain !== undefined && { keyDomain }),
    access: {},
    open: false,
    loopback: true,
  };
  const shards = {
    all: record.shards,
    of: (grain: number) => shardByRun.get(runOf(grain)) ?? null,
  };
  return { record, shards };
}
