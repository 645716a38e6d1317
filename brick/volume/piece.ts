import type { ChunkPart } from "../map/table/grain.ts";
import type { BrickNumber } from "../sizes.ts";

/**
 * The unit of a change that one map operation commits: a write or unmap within one grain or, if
 * `grainCount` is set, an unmap of whole grains within one shard run.
 */
export interface Piece {
  grain: number;
  /** Whole grains; 0 for a piece inside one grain. */
  grainCount: number;
  /** The first sector within the grain; 0 if `grainCount` is set. */
  firstSector: number;
  /** 0 if `grainCount` is set. */
  sectorCount: number;
  /** Null for an unmap. */
  data: Buffer[] | null;
  lengthBytes: number;
  /** A copy has no data: it refers to a chunk that the map names already. */
  part?: ReferencedPart;
  /** How often `part` was looked up anew because its chunk was gone. */
  renewals?: number;
  /** The domain whose key the data are encrypted with (crypt/volume-cipher.ts). */
  keyDomain?: number;
  /** Pieces that commit atomically. If set, `grain` is their first grain. */
  group?: readonly Piece[];
}

export interface ReferencedPart extends ChunkPart {
  readonly key: Buffer;
  readonly holders: readonly BrickNumber[];
}
