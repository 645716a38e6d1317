import { blake3 } from "../blake3.ts";
import { totalBytes } from "../memory/parts.ts";
import { isSliced, keyOfOutboard, outboardOf } from "./outboard.ts";

/** A chunk holds whole sectors of one grain. */
export const chunkBytesMin = 512;
export const chunkBytesMax = 65_536;
export const chunkKeyBytes = 32;

/** A store that keeps outboards, so that the first small read need not hash the whole chunk. */
export interface OutboardKeeper {
  /** Takes the outboard of a chunk that is about to be stored here, and may read its bytes. */
  expect(key: Buffer, outboard: Buffer, bytes: Buffer | readonly Buffer[]): void;
}

/**
 * A chunk is named by its content, so that equal data is stored once and any copy can be verified.
 * Its key is the BLAKE3-256 hash of its bytes as stored, or of its outboard if it is large.
 */
export function chunkKey(bytes: Buffer | readonly Buffer[]): Buffer {
  return newChunkKey(bytes, null);
}

/** Like `chunkKey`, and hands the outboard to the store that will get the chunk. */
export function newChunkKey(
  bytes: Buffer | readonly Buffer[],
  keeper: OutboardKeeper | null,
): Buffer {
  if (!isSliced(totalBytes(bytes))) return blake3(bytes);
  const outboard = outboardOf(bytes);
  const key = keyOfOutboard(outboard);
  keeper?.expect(key, outboard, bytes);
  return key;
}

export function keyEquals(a: Buffer, b: Buffer): boolean {
  return a.equals(b);
}

/** The volume address a chunk was written to. It guides the choice of a slot, and is logged. */
export interface ChunkOrigin {
  branch: number;
  grain: number;
  firstSector: number;
  sequence: number;
}

/**
 * Why a chunk is stored, which decides how much of a brick's reserved space it may use. An
 * `overwrite` replaces data of the same size. `upkeep` is background work that frees more space
 * than it takes, or that replaces a damaged copy.
 */
export const putPurposes = ["new", "overwrite", "upkeep"] as const;
export type PutPurpose = (typeof putPurposes)[number];
