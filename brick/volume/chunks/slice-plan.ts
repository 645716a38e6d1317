import { blockBytes, type ChunkSpan } from "../../chunk/block-checks.ts";
import { carriedOutboardBytes, fragmentName } from "../../chunk/fragment.ts";
import { hashSliceBytes, isSliced } from "../../chunk/outboard.ts";
import type { Extent } from "../../map/table/grain.ts";
import { sectorBytes } from "../../sizes.ts";

/** A request for a part of a chunk that can be verified alone. */
export interface SlicesWanted extends ChunkSpan {
  readonly key: Buffer;
  readonly chunkBytes: number;
  /** Set if the chunk is erasure-coded. */
  readonly fragment?: FragmentSlices | undefined;
}

/** The fragment that has the slices, and where they begin in its piece. */
interface FragmentSlices {
  readonly key: Buffer;
  readonly index: number;
  readonly first: number;
}

/** When more than this share of a chunk is wanted, the whole chunk is read. */
const shareMax = 1 / 2;

/**
 * The slices of the extent's chunk that hold sectors [firstSector, endSector) of its grain, or null
 * if reading the whole chunk is cheaper. With `inBlocks`, its blocks, unless it is erasure-coded.
 */
export function slicesFor(
  extent: Extent,
  firstSector: number,
  endSector: number,
  inBlocks: boolean,
): SlicesWanted | null {
  const chunkBytes = extent.chunkSectors * sectorBytes;
  if (!isSliced(chunkBytes) || extent.compressedSectors) return null;
  const from = Math.max(firstSector, extent.firstSector);
  const to = Math.min(endSector, extent.firstSector + extent.sectorCount);
  const inChunk = (sector: number) =>
    (extent.chunkSector + sector - extent.firstSector) * sectorBytes;
  const first = Math.floor(inChunk(from) / hashSliceBytes);
  const count = Math.ceil(inChunk(to) / hashSliceBytes) - first;
  // The extent overruns its chunk. Leave it to the whole-chunk read to report the error.
  if (inChunk(to) > chunkBytes) return null;
  if (count * hashSliceBytes > chunkBytes * shareMax) return null;
  const { key, dataFragments } = extent;
  if (dataFragments === undefined) {
    if (!inBlocks) return { key, chunkBytes, first, count, inBlocks };
    const block = Math.floor(inChunk(from) / blockBytes);
    const blockCount = Math.ceil(inChunk(to) / blockBytes) - block;
    return { key, chunkBytes, first: block, count: blockCount, inBlocks };
  }
  if (carriedOutboardBytes(chunkBytes, dataFragments) === 0) return null;
  const pieceSlices = chunkBytes / dataFragments / hashSliceBytes;
  const [index, inPiece] = [Math.floor(first / pieceSlices), first % pieceSlices];
  if (inPiece + count > pieceSlices) return null;
  const fragment = { key: fragmentName(key, dataFragments, index), index, first: inPiece };
  return { key, chunkBytes, first, count, inBlocks: false, fragment };
}
