import {
  type ClusterState,
  keptVolumes,
  type SnapshotVolume,
  shardOf,
  shardSetFrom,
  type VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import type { VolumeCipher } from "../../../brick/crypt/volume-cipher.ts";
import type { Platform } from "../../../brick/platform/platform.ts";
import {
  findLostVolumes,
  type LostVolume,
  type VolumeShards,
} from "../../../brick/rescue/lost-volumes.ts";
import { MergedShard } from "../../../brick/rescue/merged-shard.ts";
import { type StoppedFiles, stoppedDisk } from "../../../brick/rescue/stopped-disk.ts";
import { StoppedStore } from "../../../brick/rescue/stopped-store.ts";
import { StoppedVolume } from "../../../brick/rescue/stopped-volume.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { type StoreIdentity, StoreOpenError } from "../../../brick/store/store-open.ts";
import { readStoppedRaft, type StoppedRaft } from "../../../control/raft/raft-folder.ts";
import { emptyMachine } from "../../../control/state/replicated-machine.ts";
import {
  lastCommandMs,
  newestCluster,
  type StoppedCluster,
} from "../../../control/stopped-cluster.ts";

/** The folder of one stopped brick. */
export interface StoppedBrick {
  readonly files: StoppedFiles;
  /** The identity from the folder's brick.json, or null if that is missing or damaged. */
  readonly identity: StoreIdentity | null;
}

/** The condition of one brick's copy of the cluster state. */
export interface KnownState {
  /** Whether the brick's Raft log is intact. */
  readonly isWhole: boolean;
  /** The brick ran at least until this wall-clock time. 0 if unknown. */
  readonly lastCommandMs: number;
}

/** How recent the data of a volume are. */
export type Freshness =
  /** Everything that was ever acknowledged is in these folders. */
  | { readonly code: "newest" }
  /** Nothing is known to be missing, but bricks that were not supplied may have newer data. */
  | { readonly code: "may_be_older"; readonly absent: readonly BrickNumber[] }
  /** Acknowledged changes may be missing. */
  | {
      readonly code: "incomplete";
      /** The number of changes that are certainly missing. */
      readonly changes: number;
      /** True if other bricks kept running after these stopped, so any data may be stale. */
      readonly isOutdated: boolean;
      readonly absent: readonly BrickNumber[];
    };

/** The combined contents of the given stopped bricks. */
export class StoppedBricks {
  /** One entry for each folder: its store, or the error that makes it unreadable. */
  readonly opened: readonly (StoppedStore | StoreOpenError)[];
  readonly stores: readonly StoppedStore[];
  readonly cluster: StoppedCluster;
  /** For each folder, what it has of the cluster state. */
  readonly known: readonly KnownState[];
  /** Why the cluster state may be older than the data, or null if nothing suggests that. */
  readonly stateFault: string | null;
  /** True if a majority of voters have intact Raft logs here, so the state is the newest. */
  readonly #isStateNewest: boolean;
  readonly #shards = new Map<number, MergedShard | null>();
  /** Volumes found in the address map but not in the cluster state, which may be stale. */
  readonly #lost: readonly LostVolume[];
  /** What the map holds, from the oldest volume on that the cluster state knows as unused. */
  #sinceUnused: readonly LostVolume[] | null = null;

  static async open(
    platform: Pick<Platform, "log">,
    bricks: readonly StoppedBrick[],
  ): Promise<StoppedBricks> {
    const rafts = [];
    for (const { files } of bricks) rafts.push(await readStoppedRaft(stoppedDisk(files)));
    const opened = [];
    for (const { files, identity } of bricks)
      opened.push(await openStore(platform, files, identity));
    const cluster = newestCluster(rafts.filter((raft) => raft !== null)) ?? lostCluster(opened);
    return new StoppedBricks(opened, cluster, rafts.map(knownState));
  }

  private constructor(
    opened: readonly (StoppedStore | StoreOpenError)[],
    cluster: StoppedCluster,
    known: readonly KnownState[],
  ) {
    this.opened = opened;
    this.known = known;
    this.stores = opened.filter((store) => store instanceof StoppedStore);
    this.cluster = cluster;
    const heard = new Set<BrickNumber>();
    for (const [at, store] of opened.entries()) {
      if (store instanceof StoppedStore && known[at]!.isWhole) heard.add(store.superblock.brick);
    }
    const voters = this.#members.filter(({ voter }) => voter);
    const heardCount = voters.filter(({ number }) => heard.has(number)).length;
    this.#isStateNewest = heardCount > voters.length / 2 && cluster.fault === null;
    const damaged = known.some(({ isWhole }) => !isWhole)
      ? "the log of one of these bricks is damaged"
      : null;
    this.stateFault = this.#isStateNewest ? null : (cluster.fault ?? damaged);
    this.#lost = this.stateFault === null ? [] : this.#findLost();
  }

  /** Finds volumes newer than the cluster state, by branch numbers that it has not assigned yet. */
  #findLost(): LostVolume[] {
    return findLostVolumes(this.#allShards(), this.state.branchNext);
  }

  #allShards(): Map<number, MergedShard> {
    const numbers = this.stores.flatMap(({ maps }) => maps.flatMap(({ shards }) => shards));
    const merged = new Map<number, MergedShard>();
    for (const number of numbers) {
      const shard = this.#shard(number);
      if (shard !== null) merged.set(number, shard);
    }
    return merged;
  }

  get state(): ClusterState {
    return this.cluster.machine.cluster;
  }

  /**
   * Volumes in use first, then the deleted ones and those of which only snapshots are kept, then
   * those whose records are lost.
   */
  get volumes(): readonly VolumeRecord[] {
    const lost = this.#lost.map(({ record }) => record);
    return [...keptVolumes(this.state), ...lost];
  }

  isDeleted(uuid: string): boolean {
    return uuid in this.state.deleted || uuid in (this.state.destroyed ?? {});
  }

  /** Whether the volume is missing from the cluster state and was found only in the map. */
  isLost(record: VolumeRecord): boolean {
    return this.#lost.some((lost) => lost.record === record);
  }

  #shardsOf(record: VolumeRecord): VolumeShards {
    const lost = this.#lost.find((volume) => volume.record === record);
    if (lost !== undefined) return lost.shards;
    const shards = (record.isNew && this.#findShards(record)) || record.shards;
    return { all: shards, of: (grain) => shardOf({ shards }, grain) };
  }

  /**
   * Searches the map for a volume that was still unused in this cluster state. The state may be
   * older than the volume's first use, which may have given it other shards.
   */
  #findShards({ family, branch }: VolumeRecord): number[] | null {
    if (this.#isStateNewest) return null;
    const { shardSpan } = this.state;
    if (this.#sinceUnused === null) {
      const families = this.volumes.flatMap((volume) => (volume.isNew ? volume.family : []));
      this.#sinceUnused = findLostVolumes(this.#allShards(), Math.min(...families));
    }
    const [shard] = this.#sinceUnused.flatMap(({ record }) =>
      record.branch === family || record.branch === branch ? record.shards : [],
    );
    return shard === undefined ? null : shardSetFrom(shard - (shard % shardSpan), shardSpan);
  }

  /** Opens the volume, or one of its snapshots. Without `cipher`, only its map can be examined. */
  volume(
    record: VolumeRecord,
    snapshot: SnapshotVolume | null = null,
    cipher: VolumeCipher | null = null,
  ): StoppedVolume {
    const { stores } = this;
    const shards = this.#shardsOf(record);
    const deps = { shards, stores, shard: (number: number) => this.#shard(number) };
    return new StoppedVolume(record, snapshot, deps, cipher);
  }

  freshnessOf({ shards }: StoppedVolume): Freshness {
    const merged = shards.map((shard) => this.#shard(shard));
    const here = new Set(this.stores.map(({ superblock }) => superblock.brick));
    const numbers = this.#members.map(({ number }) => number);
    const absent = numbers.filter((number) => !here.has(number));
    const isComplete = merged.every((shard) => shard?.isComplete === true);
    if (!isComplete || this.stateFault !== null) {
      const changes = merged.reduce((sum, shard) => sum + (shard?.missingOps ?? 0), 0);
      // If the cluster state is stale, the shards may have moved on to other bricks since.
      const isOutdated =
        this.stateFault !== null || merged.some((shard) => shard?.isOutdated !== false);
      return { code: "incomplete", changes, isOutdated, absent };
    }
    // View changes are committed by a Raft majority, so a majority of disks proves none is missed.
    return this.#isStateNewest ? { code: "newest" } : { code: "may_be_older", absent };
  }

  get #members() {
    return Object.values(this.state.bricks).filter(({ status }) => status !== "removed");
  }

  async close(): Promise<void> {
    for (const store of this.stores) await store.close();
  }

  #shard(number: number): MergedShard | null {
    let merged = this.#shards.get(number);
    if (merged === undefined) {
      const maps = this.stores.flatMap((store) => store.maps);
      const known = this.state.shards[number];
      const views = known === undefined ? [] : [...known.chain, known];
      merged = MergedShard.merge(number, maps, views);
      this.#shards.set(number, merged);
    }
    return merged;
  }
}

/** An empty cluster state, for when no folder has a readable one. */
function lostCluster(opened: StoppedBricks["opened"]): StoppedCluster {
  const store = opened.find((found) => found instanceof StoppedStore);
  const clusterId = store?.superblock.clusterId ?? "";
  const cluster = { ...emptyMachine.cluster, clusterId };
  return { machine: { ...emptyMachine, cluster }, fault: "no folder has any of it" };
}

function knownState(raft: StoppedRaft | null): KnownState {
  if (raft === null) return { isWhole: false, lastCommandMs: 0 };
  const isWhole = raft.hasEnd && raft.log.every((entry) => "payload" in entry);
  return { isWhole, lastCommandMs: lastCommandMs(raft) };
}

async function openStore(
  platform: Pick<Platform, "log">,
  files: StoppedFiles,
  identity: StoreIdentity | null,
): Promise<StoppedStore | StoreOpenError> {
  try {
    return await StoppedStore.open(platform, files, identity);
  } catch (error) {
    if (error instanceof StoreOpenError) return error;
    throw error;
  }
}
