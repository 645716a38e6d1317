import type { OwnedKey } from "../chunk/owner.ts";
import type { ClusterState } from "../cluster/cluster-state.ts";
import type { ChunkPart } from "../map/table/grain.ts";
import type { BrickNumber } from "../sizes.ts";

/**
 * The part of a command that one map operation commits: a write or unmap within one grain or, if
 * `grainCount` is set, an unmap of consecutive whole grains of one shard.
 */
export interface Piece {
  grain: number;
  /** The number of whole grains to unmap, or 0 for a piece inside one grain. */
  grainCount: number;
  /** The first sector within the grain; 0 if `grainCount` is set. */
  firstSector: number;
  /** The length within the grain; 0 if `grainCount` is set. */
  sectorCount: number;
  /** The data to write, or null for an unmap. */
  data: Buffer[] | null;
  lengthBytes: number;
  /** Set for a copy, which carries no data and instead references an existing chunk. */
  part?: ReferencedPart;
  /** The piece has no data, and marks its sectors as lost instead of unmapping them. */
  isLost?: true;
  /** How often `part` was looked up anew because its chunk was gone. */
  renewals?: number;
  /** Identifies the key that the data is encrypted with (crypt/volume-cipher.ts). */
  keyDomain?: number;
  /** For an encrypted piece: the piece as the host wrote it. */
  plain?: Piece;
  /** Pieces that commit atomically. If set, `grain` is their first grain. */
  group?: readonly Piece[];
}

/** A part of a chunk, as the source of a copy names it. */
export interface ReferencedPart extends ChunkPart, OwnedKey {
  /** A cluster state that the source's primary knew when it answered the look-up. */
  readonly knownState?: ClusterState;
  readonly holders: readonly BrickNumber[];
  /** Gets the holders that lack the chunk; see missing-copies.ts. */
  readonly onMissing?: (bricks: readonly BrickNumber[]) => void;
}
