import { blake3 } from "../blake3.ts";
import { exactSizeText, sizeText } from "../metrics/size-text.ts";
import { backedUpBytesMax, grainBytes } from "../sizes.ts";
import { StoreError } from "./store/backup-store.ts";

/**
 * A backup is a Merkle tree, as in Venti (Quinlan and Dorward, 2002). Its blocks are the volume's
 * 64 KiB grains. A leaf page lists 256 blocks, an inner page lists 256 pages, and so on up to a
 * single root page. The backup's digest is the hash of the root's hash and the volume's size, so it
 * verifies the whole content.
 */

export const hashBytes = 32;
/** The number of children of each page (node) of the Merkle tree. */
export const fanOut = 256;
const digestStart = Buffer.from("endisk digest 1\n");

/** Stands for the hash of an all-zero block or page, which is never stored. Do not modify it. */
export const zeroHash = Buffer.alloc(hashBytes);

const zeroBlock = Buffer.alloc(grainBytes);

/** The hash of 64 KiB of plaintext. */
export function blockHash(block: Buffer): Buffer {
  return block.equals(zeroBlock) ? zeroHash : blake3(block);
}

/** The digest of a volume of this size whose root page has the hash `top`. */
export function digestOf(sizeBytes: number, top: Buffer): Buffer {
  const size = Buffer.alloc(8);
  size.writeBigUInt64BE(BigInt(sizeBytes));
  return blake3([digestStart, size, top]);
}

/** Returns why a volume is too large to back up, or null if it is not. */
export function oversizeText(sizeBytes: number): string | null {
  if (sizeBytes <= backedUpBytesMax) return null;
  return `backups support volumes of up to ${sizeText(backedUpBytesMax)}, and this one has ${exactSizeText(sizeBytes)}`;
}

/**
 * Returns the number of pages on each level of a volume's Merkle tree, from the leaves to the root.
 * Throws a StoreError ("unsupported") if the volume is too large to back up.
 */
export function pageCounts(sizeBytes: number): number[] {
  const fault = oversizeText(sizeBytes);
  if (fault !== null) throw new StoreError("unsupported", fault);
  const counts = [Math.max(1, Math.ceil(sizeBytes / grainBytes / fanOut))];
  while (counts.at(-1)! > 1) counts.push(Math.ceil(counts.at(-1)! / fanOut));
  return counts;
}
