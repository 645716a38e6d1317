import { fragmentBytes, fragmentName, placeOfName } from "../../chunk/fragment.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";

/** A chunk as the map names it: in copies, or in fragments. */
export interface HeldChunk {
  readonly key: Buffer;
  readonly dataFragments?: number | undefined;
  readonly compressedSectors?: number | undefined;
  readonly holders: readonly BrickNumber[];
}

/** What bricks store under one name: a chunk with its holders, or a fragment with one. */
export interface StoredPart {
  readonly key: Buffer;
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
    return [{ key: fragmentName(key, dataFragments, index), holders: [brick], isFragment: true }];
  });
}

/** Tells the forms of a chunk apart: its key if it is in copies, else its first fragment's name. */
export function formKeyOf({ key, dataFragments }: Omit<HeldChunk, "holders">): Buffer {
  return dataFragments === undefined ? key : fragmentName(key, dataFragments, 0);
}

/** Which of the chunk's fragments has this name, or null if none has. */
export function fragmentIndexOf({ key, dataFragments }: HeldChunk, name: Buffer): number | null {
  const place = dataFragments === undefined ? null : placeOfName(name);
  if (place === null || place.dataFragments !== dataFragments) return null;
  return fragmentName(key, dataFragments, place.index).equals(name) ? place.index : null;
}

/** The length of a copy of the chunk, or of one of its fragments. */
export function partBytesOf(chunkSectors: number, dataFragments?: number, index = 0): number {
  const chunkBytes = chunkSectors * sectorBytes;
  return dataFragments ? fragmentBytes(chunkBytes, { dataFragments, index }) : chunkBytes;
}

/** What all copies or fragments of the chunk take. */
export function storedBytesOf(chunk: HeldChunk, plainSectors: number): number {
  const { holders, dataFragments } = chunk;
  const chunkSectors = chunk.compressedSectors || plainSectors;
  return holders.reduce(
    (sum, brick, index) => (brick ? sum + partBytesOf(chunkSectors, dataFragments, index) : sum),
    0,
  );
}
