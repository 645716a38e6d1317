import { blake3Hex, blake3InDomain, hashBytes } from "../blake3.ts";
import { PartsCursor, totalBytes } from "../memory/parts.ts";
import { grainBytes, KiB, sectorBytes } from "../sizes.ts";

/**
 * A small read of a large chunk should not have to move and hash all of it. So a large chunk is
 * hashed in slices, of which the last may be short. Their hashes are its **outboard**, and the hash
 * of the outboard is its key. A slice is then checked as strictly as the whole chunk, and a brick
 * that has checked the chunk has its outboard at no further cost.
 */

/** With 8 or 4 KiB, long reads were a quarter or a third slower, and reads of 4 KiB no faster. */
export const hashSliceBytes = 16 * KiB;
/** Chunks smaller than this are always read whole, because a partial read would save little. */
export const slicedBytesMin = 2 * hashSliceBytes;

/** The key of the chunk that has this outboard. No small chunk can have it, whatever its bytes. */
export const keyOfOutboard = blake3InDomain("END chunk key 1");

/** Whether a chunk of this length has an outboard and allows partial reads. */
export function isSliced(chunkBytes: number): boolean {
  return chunkBytes >= slicedBytesMin && chunkBytes <= grainBytes && chunkBytes % sectorBytes === 0;
}

export function outboardBytes(chunkBytes: number): number {
  return Math.ceil(chunkBytes / hashSliceBytes) * hashBytes;
}

/** The hashes of the consecutive slices of `bytes`. */
export function outboardOf(bytes: Buffer | readonly Buffer[], sliceBytes = hashSliceBytes): Buffer {
  let leftBytes = totalBytes(bytes);
  const cursor = new PartsCursor(Buffer.isBuffer(bytes) ? [bytes] : bytes);
  let hex = "";
  for (; leftBytes > 0; leftBytes -= sliceBytes) {
    hex += blake3Hex(cursor.take(Math.min(sliceBytes, leftBytes))!);
  }
  return Buffer.from(hex, "hex");
}

export function isOutboardOf(outboard: Buffer, key: Buffer): boolean {
  return keyOfOutboard(outboard).equals(key);
}

/** Checks `bytes`, a chunk's slices from index `first` on, against their hashes in `outboard`. */
export function areSlicesOf(outboard: Buffer, first: number, bytes: Buffer): boolean {
  const from = first * hashBytes;
  const to = from + outboardBytes(bytes.length);
  if (from < 0 || to === from || to > outboard.length) return false;
  return outboardOf(bytes).compare(outboard, from, to) === 0;
}
