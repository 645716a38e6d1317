import { fragmentBytes, fragmentName, placeOfName } from "../../chunk/fragment.ts";
import { noOwner, type OwnedKey } from "../../chunk/owner.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";

/** How a chunk is stored. Only a primary's own rewrite sets these fields; no write does. */
export interface ChunkForm {
  /** The k of its erasure code, 2 or 4 (chunk/fragment.ts). Absent if it is kept in copies. */
  readonly dataFragments?: number | undefined;
  /**
   * The stored length of a compressed chunk (chunk/compression.ts). The extent's other fields still
   * count plain sectors. It is 0 if the chunk is plain because compression did not pay.
   */
  readonly compressedSectors?: number | undefined;
}

/** A chunk as the map names it: in copies, or in fragments. */
export interface HeldChunk extends ChunkForm, OwnedKey {
  readonly holders: readonly BrickNumber[];
}

export interface SizedChunk extends HeldChunk {
  /** The length of its plain bytes. */
  readonly chunkSectors: number;
}

/** What bricks store under one name: a chunk with its holders, or a fragment with one. */
export interface StoredPart extends OwnedKey {
  readonly holders: readonly BrickNumber[];
  readonly isFragment?: true;
}

/**
 * What an extent needs on bricks. Whatever protects or looks for data goes by this, because a brick
 * that has a fragment does not have the chunk.
 */
export function partsOf(chunk: HeldChunk): StoredPart[] {
  const { key, holders, dataFragments } = chunk;
  if (dataFragments === undefined) return [chunk];
  return holders.flatMap((brick, index): StoredPart[] => {
    if (brick === 0) return [];
    const name = fragmentName(key, dataFragments, index);
    return [{ key: name, owner: noOwner, holders: [brick], isFragment: true }];
  });
}

/** Tells the forms of a chunk apart: its key if it is in copies, else its first fragment's name. */
export function formKeyOf({ key, dataFragments }: Omit<HeldChunk, "holders" | "owner">): Buffer {
  return dataFragments === undefined ? key : fragmentName(key, dataFragments, 0);
}

/** Which of the chunk's fragments has this name, or null if none has. */
export function fragmentIndexOf({ key, dataFragments }: HeldChunk, name: Buffer): number | null {
  const place = dataFragments === undefined ? null : placeOfName(name);
  if (place === null || place.dataFragments !== dataFragments) return null;
  return fragmentName(key, dataFragments, place.index).equals(name) ? place.index : null;
}

/** The length of the chunk after any compression, before it is copied or cut. */
export function copyBytesOf({ compressedSectors, chunkSectors }: SizedChunk): number {
  return (compressedSectors || chunkSectors) * sectorBytes;
}

/** The length of a copy of the chunk, or of its fragment with this index. */
export function partBytesOf(chunk: SizedChunk, index = 0): number {
  const { dataFragments } = chunk;
  const chunkBytes = copyBytesOf(chunk);
  return dataFragments ? fragmentBytes(chunkBytes, { dataFragments, index }) : chunkBytes;
}

/** What all copies or fragments of the chunk take. */
export function storedBytesOf(chunk: SizedChunk): number {
  return chunk.holders.reduce((sum, brick, at) => sum + (brick && partBytesOf(chunk, at)), 0);
}
