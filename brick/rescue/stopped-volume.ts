import { liveGeneration } from "../cluster/branches.ts";
import {
  grainsPerShardRun,
  type Point,
  type SnapshotVolume,
  type VolumeRecord,
} from "../cluster/cluster-state.ts";
import { unrestoredGrains } from "../cluster/restore.ts";
import type { VolumeCipher } from "../crypt/volume-cipher.ts";
import { type Extent, layOver } from "../map/table/grain.ts";
import { grainBytes, sectorBytes, sectorsPerGrain } from "../sizes.ts";
import { keyName } from "../store/index/chunk-index.ts";
import type { VolumeShards } from "./lost-volumes.ts";
import type { MergedShard, StoppedGrain } from "./merged-shard.ts";
import type { StoppedStore } from "./stopped-store.ts";

/** Why sectors cannot be read. */
export type Loss =
  /** No brick folder has the map records of these sectors, so their contents are unknown. */
  | "unmapped"
  /** The map references a chunk of which no brick folder has an intact copy. */
  | "chunk";

/** Neighbouring sectors of a grain. */
interface Sectors {
  readonly firstSector: number;
  readonly sectorCount: number;
}

/** Sectors with their bytes, or the reason why there are none. */
export interface SectorRun extends Sectors {
  readonly content: Buffer | Loss;
}

export interface StoppedVolumeDeps {
  readonly shards: VolumeShards;
  readonly stores: readonly StoppedStore[];
  /** Returns null if no brick folder has any of the shard. */
  shard(number: number): MergedShard | null;
}

/** The data of one volume, as far as the folders of stopped bricks have it. */
export class StoppedVolume {
  readonly record: VolumeRecord;
  readonly sizeBytes: number;
  /** The branches and generations in which data is looked up, in order. */
  readonly #points: readonly Point[];
  readonly #deps: StoppedVolumeDeps;
  readonly #cipher: VolumeCipher | null;
  /** Parts of atomic writes that have not reached their own shard. */
  readonly #handoffs = new Map<number, readonly Extent[]>();

  /** Reads `snapshot` if given, else the volume's latest state. */
  constructor(
    record: VolumeRecord,
    snapshot: SnapshotVolume | null,
    deps: StoppedVolumeDeps,
    cipher: VolumeCipher | null,
  ) {
    this.record = record;
    this.sizeBytes = snapshot?.sizeBytes ?? record.sizeBytes;
    this.#deps = deps;
    this.#cipher = cipher;
    const { origins, branch } = record;
    const { branch: own, generation } = snapshot ?? { branch, generation: liveGeneration };
    this.#points = [{ branch: own, generation }, ...(snapshot ?? { origins }).origins];
    // Snapshots are never taken while a handoff between shards is pending.
    if (snapshot !== null) return;
    for (const shard of this.shards) {
      for (const { grain, extents } of deps.shard(shard)?.handoffs(branch) ?? []) {
        this.#handoffs.set(grain, extents);
      }
    }
  }

  /** The shards that may have data of the volume. */
  get shards(): readonly number[] {
    return this.#deps.shards.all;
  }

  get grainCount(): number {
    return Math.ceil(this.sizeBytes / grainBytes);
  }

  /** The grains of one run, from `firstGrain` on, that have data or may have some; in order. */
  lookup(firstGrain: number, count: number): readonly StoppedGrain[] {
    const grains = this.#mapped(firstGrain, count);
    const unrestored = unrestoredGrains(this.record.restore);
    if (this.#handoffs.size === 0 && unrestored.endGrain <= firstGrain) return grains;
    const byNumber = new Map(grains.map((found) => [found.grain, found]));
    const end = Math.min(firstGrain + count, unrestored.endGrain);
    for (let grain = Math.max(firstGrain, unrestored.firstGrain); grain < end; grain += 1) {
      // These grains were not restored from the backup yet, and must not read as zeros.
      byNumber.set(grain, { grain, extents: byNumber.get(grain)?.extents ?? [], isWhole: false });
    }
    for (let grain = firstGrain; grain < firstGrain + count; grain += 1) {
      const extents = this.#handoffs.get(grain);
      if (extents === undefined) continue;
      const below = byNumber.get(grain) ?? { grain, extents: [], isWhole: true };
      byNumber.set(grain, { ...below, extents: layOver(below.extents, extents) });
    }
    return [...byNumber.values()].sort((a, b) => a.grain - b.grain);
  }

  #mapped(firstGrain: number, count: number): readonly StoppedGrain[] {
    const { shards, shard } = this.#deps;
    const number = shards.of(firstGrain);
    if (number === null) return [];
    const merged = shard(number);
    if (merged === null) return unknownGrains(firstGrain, count);
    return merged.lookup(this.#points, firstGrain, count);
  }

  /**
   * Predicts from the indexes which nonzero parts of the grain are lost, without reading chunks.
   */
  look({ extents, isWhole }: StoppedGrain): (Sectors & { readonly loss: Loss | null })[] {
    const { stores } = this.#deps;
    return partsOf(extents, isWhole).map((part) => {
      if (!("key" in part)) return { ...part, loss: "unmapped" };
      const { firstSector, sectorCount, key } = part;
      const isThere = stores.some((store) => store.mayHave(key));
      return { firstSector, sectorCount, loss: isThere ? null : "chunk" };
    });
  }

  /** Reads all parts of the grain that are not known to be zeros. */
  async read({ grain, extents, isWhole }: StoppedGrain): Promise<SectorRun[]> {
    const chunks = new Map<string, Promise<Buffer | null>>();
    for (const { key } of extents) {
      const name = keyName(key);
      if (!chunks.has(name)) chunks.set(name, this.#readChunk(key));
    }
    const runs: SectorRun[] = [];
    for (const part of partsOf(extents, isWhole)) {
      const { firstSector, sectorCount } = part;
      let content: Buffer | Loss = "unmapped";
      if ("key" in part) {
        const chunk = await chunks.get(keyName(part.key))!;
        content = (chunk && this.#open(grain, part, chunk)) ?? "chunk";
      }
      runs.push({ firstSector, sectorCount, content });
    }
    return runs;
  }

  async #readChunk(key: Buffer): Promise<Buffer | null> {
    for (const store of this.#deps.stores) {
      const bytes = await store.read(key);
      if (bytes !== null) return bytes;
    }
    return null;
  }

  /** The extent's sectors, decrypted. Null if their key is not available. */
  #open(grain: number, extent: Extent, chunk: Buffer): Buffer | null {
    const { firstSector, sectorCount, chunkSector, keyDomain } = extent;
    if (keyDomain !== undefined) {
      const wanted = { firstSector, endSector: firstSector + sectorCount };
      return this.#cipher?.open(grain, extent, wanted, chunk, 0) ?? null;
    }
    const fromBytes = chunkSector * sectorBytes;
    return chunk.subarray(fromBytes, fromBytes + sectorCount * sectorBytes);
  }
}

/** The longest range that `lookup` takes from this grain on. */
export function grainsToRunEnd(firstGrain: number, endGrain: number): number {
  const runEnd = firstGrain + grainsPerShardRun - (firstGrain % grainsPerShardRun);
  return Math.min(runEnd, endGrain) - firstGrain;
}

function unknownGrains(firstGrain: number, count: number): StoppedGrain[] {
  return Array.from({ length: count }, (_, at) => {
    return { grain: firstGrain + at, extents: [], isWhole: false };
  });
}

/** The extents and, unless `isWhole`, the unknown ranges between them. */
function partsOf(extents: readonly Extent[], isWhole: boolean): (Extent | Sectors)[] {
  if (isWhole) return [...extents];
  const parts: (Extent | Sectors)[] = [];
  let sector = 0;
  for (const extent of extents) {
    const sectorCount = extent.firstSector - sector;
    if (sectorCount > 0) parts.push({ firstSector: sector, sectorCount });
    parts.push(extent);
    sector = extent.firstSector + extent.sectorCount;
  }
  const sectorCount = sectorsPerGrain - sector;
  if (sectorCount > 0) parts.push({ firstSector: sector, sectorCount });
  return parts;
}
