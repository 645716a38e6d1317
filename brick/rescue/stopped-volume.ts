import { expandChunk } from "../chunk/compression.ts";
import { dataFragmentCounts, fragmentNames, joinFragments } from "../chunk/fragment.ts";
import { liveGeneration } from "../cluster/branches.ts";
import {
  grainsPerShardRun,
  type Point,
  type SnapshotVolume,
  type VolumeRecord,
} from "../cluster/cluster-state.ts";
import { unrestoredGrains } from "../cluster/records/restore.ts";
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
  /** The map references a chunk of which no brick folder has an intact copy or enough fragments. */
  | "chunk";

/** A contiguous range of sectors in a grain. */
interface Sectors {
  readonly firstSector: number;
  readonly sectorCount: number;
}

/** A range of sectors with its data, or with the reason why the data is lost. */
export interface SectorRun extends Sectors {
  readonly content: Buffer | Loss;
}

export interface StoppedVolumeDeps {
  readonly shards: VolumeShards;
  readonly stores: readonly Pick<StoppedStore, "mayHave" | "read">[];
  /** Returns null if none of the bricks' data folders has a replica of the shard. */
  shard(number: number): MergedShard | null;
}

/** The data of one volume, as far as the folders of stopped bricks have it. */
export class StoppedVolume {
  readonly record: VolumeRecord;
  readonly sizeBytes: number;
  /** The layers that a read goes through: the volume or snapshot, then its clone origins. */
  readonly #points: readonly Point[];
  readonly #deps: StoppedVolumeDeps;
  readonly #cipher: VolumeCipher | null;
  /** By grain, the parts of atomic writes that were not yet forwarded to the grain's own shard. */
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
    // A snapshot is never taken while a write is only partly forwarded between shards.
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

  /** The grains in the range that have or may have data, in order. See `grainsToRunEnd`. */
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
    const has = (name: Buffer) => this.#deps.stores.some((store) => store.mayHave(name));
    return partsOf(extents, isWhole).map((part) => {
      if (!("key" in part)) return { ...part, loss: "unmapped" };
      const { firstSector, sectorCount, key } = part;
      const hasEnough = (k: number) => fragmentNames(key, k).filter(has).length >= k;
      const isThere = has(key) || dataFragmentCounts.some(hasEnough);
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

  /** Ignores the extent's storage form, because a folder's map may be older than a rewrite. */
  async #readChunk(key: Buffer): Promise<Buffer | null> {
    let chunk = await this.#readStored(key);
    for (const count of dataFragmentCounts) chunk ??= await this.#readCoded(key, count);
    return chunk;
  }

  async #readCoded(key: Buffer, dataFragments: number): Promise<Buffer | null> {
    const fragments: Buffer[] = [];
    for (const name of fragmentNames(key, dataFragments)) {
      const bytes = fragments.length < dataFragments ? await this.#readStored(name) : null;
      if (bytes !== null) fragments.push(bytes);
    }
    return joinFragments(key, fragments);
  }

  async #readStored(key: Buffer): Promise<Buffer | null> {
    for (const store of this.#deps.stores) {
      const bytes = await store.read(key);
      if (bytes !== null) return bytes;
    }
    return null;
  }

  /** The extent's sectors, decrypted or expanded. Null if that fails, as for lack of their key. */
  #open(grain: number, extent: Extent, stored: Buffer): Buffer | null {
    const plainBytes = extent.chunkSectors * sectorBytes;
    const chunk = extent.compressedSectors ? expandChunk(stored, plainBytes) : stored;
    if (chunk === null) return null;
    const { firstSector, sectorCount, chunkSector, keyDomain } = extent;
    if (keyDomain !== undefined) {
      const wanted = { firstSector, endSector: firstSector + sectorCount };
      return this.#cipher?.open(grain, extent, wanted, chunk, 0) ?? null;
    }
    const fromBytes = chunkSector * sectorBytes;
    return chunk.subarray(fromBytes, fromBytes + sectorCount * sectorBytes);
  }
}

/** How many grains one `lookup` may cover from `firstGrain` on: it must stay within one shard. */
export function grainsToRunEnd(firstGrain: number, endGrain: number): number {
  const runEnd = firstGrain + grainsPerShardRun - (firstGrain % grainsPerShardRun);
  return Math.min(runEnd, endGrain) - firstGrain;
}

function unknownGrains(firstGrain: number, count: number): StoppedGrain[] {
  return Array.from({ length: count }, (_, at) => {
    return { grain: firstGrain + at, extents: [], isWhole: false };
  });
}

/** The grain's extents and, unless `isWhole`, the gaps between them, whose content is unknown. */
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
