import { Blake3Hasher } from "@napi-rs/blake-hash";

/** A chunk holds whole sectors of one grain. */
export const chunkBytesMin = 512;
export const chunkBytesMax = 65_536;
export const chunkKeyBytes = 32;

/** Shared, because hashing is synchronous and a new hasher costs more than hashing 4 KiB. */
const hasher = new Blake3Hasher();

/**
 * A chunk is named by its content, so that equal data is stored once and any copy can be verified.
 * Its key is the BLAKE3-256 hash of its bytes as stored. The digest is taken as hex: parsing text
 * costs less than the external buffer that the native call would allocate.
 */
export function chunkKey(bytes: Buffer | readonly Buffer[]): Buffer {
  hasher.reset();
  if (Buffer.isBuffer(bytes)) hasher.update(bytes);
  else for (const part of bytes) hasher.update(part);
  return Buffer.from(hasher.digest("hex"), "hex");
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
