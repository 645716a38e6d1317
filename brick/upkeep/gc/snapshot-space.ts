import { isPastBranch } from "../../cluster/branch-numbers.ts";
import { type Branches, liveGeneration } from "../../cluster/branches.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { hasStoredChunk } from "../../map/table/grain.ts";
import { sectorBytes } from "../../sizes.ts";

/**
 * The bytes that only snapshots and recovery points keep alive, counting one copy of each. This
 * includes overwritten parts of chunks that are still in use, which compaction can free. A
 * chunk shared by several grains is counted for each of them.
 */
export class SnapshotSpace {
  bytes = 0;
  /** The bytes that only the journal's recovery points reference. */
  recoveryPointBytes = 0;
  /**
   * The bytes that have one reader, by the generation that it reads, directly or as an origin.
   * An entry of 0 says that a reader of that generation may be the only one of some bytes.
   */
  readonly snapshotBytes = new Map<number, number>();

  add({ bytes, recoveryPointBytes, snapshotBytes }: SnapshotSpace): void {
    this.bytes += bytes;
    this.recoveryPointBytes += recoveryPointBytes;
    for (const [generation, more] of snapshotBytes) this.#addSnapshot(generation, more);
  }

  #addSnapshot(generation: number, bytes: number): void {
    this.snapshotBytes.set(generation, (this.snapshotBytes.get(generation) ?? 0) + bytes);
  }

  /** Adds one grain's snapshot space, given its current map record and all its older versions. */
  addGrain(
    branches: Branches,
    state: ClusterState,
    branch: number,
    records: readonly Omit<TableEntry, "bytes">[],
  ): void {
    const chunks = new Map<string, ChunkPart[]>();
    for (const { branch: recordBranch, generation, value } of records) {
      const upTo = isPastBranch(recordBranch) ? generation : liveGeneration;
      for (const extent of value.extents) {
        if (!hasStoredChunk(extent)) continue;
        const name = extent.key.toString("latin1");
        if (!chunks.has(name)) chunks.set(name, []);
        const { chunkSector: first, sectorCount } = extent;
        chunks.get(name)!.push({ first, end: first + sectorCount, after: value.generation, upTo });
      }
    }
    for (const { first, end, after, upTo } of [...chunks.values()].flatMap(disjointParts)) {
      const bytes = (end - first) * sectorBytes;
      const isPresent = upTo === liveGeneration && branches.isWritten(state, branch);
      if (isPresent || !branches.isReadBetween(state, branch, after, upTo)) continue;
      this.bytes += bytes;
      const reader = branches.onlyReaderBetween(state, branch, after, upTo);
      if (reader === "recoveryPoints") this.recoveryPointBytes += bytes;
      else if (typeof reader === "number") this.#addSnapshot(reader, bytes);
      else for (const generation of reader) this.#addSnapshot(generation, 0);
    }
  }
}

/** A range of a chunk's sectors, visible to snapshots of the generations in (`after`, `upTo`]. */
interface ChunkPart {
  readonly first: number;
  readonly end: number;
  readonly after: number;
  readonly upTo: number;
}

/** Splits overlapping parts of one chunk, so that each sector is counted once. */
function disjointParts(parts: readonly ChunkPart[]): readonly ChunkPart[] {
  if (parts.length === 1) return parts;
  const cuts = [...new Set(parts.flatMap(({ first, end }) => [first, end]))].sort((a, b) => a - b);
  return cuts.flatMap((first, at) => {
    const covering = parts.filter((part) => part.first <= first && first < part.end);
    if (covering.length === 0) return [];
    // There may be more parts than a call can take as arguments.
    const after = covering.reduce((least, part) => Math.min(least, part.after), liveGeneration);
    const upTo = covering.reduce((most, part) => Math.max(most, part.upTo), 0);
    return { first, end: cuts[at + 1]!, after, upTo };
  });
}
