import { chunkKey } from "../chunk/key.ts";
import { sizeText } from "../metrics/size-text.ts";
import { grainBytes, TiB } from "../sizes.ts";
import { StoreError } from "./store/backup-store.ts";

/**
 * A backup is a tree of hashes, as in Venti (Quinlan and Dorward, 2002). Blocks are the volume's
 * grains of 64 KiB. Pages name 256 blocks each, further pages name 256 pages each, and so on up to
 * a single page. The hash of that page and the volume's size make the backup's digest, which proves
 * all its content.
 */

export const hashBytes = 32;
/** What a page names. */
export const fanOut = 256;
const digestStart = Buffer.from("endisk score 1\n");

/** The hash of a block or a page that is all zeros. Neither is stored. Do not write into it. */
export const zeroHash = Buffer.alloc(hashBytes);

const zeroBlock = Buffer.alloc(grainBytes);

/** The hash of 64 KiB of plaintext. */
export function blockHash(block: Buffer): Buffer {
  return block.equals(zeroBlock) ? zeroHash : chunkKey(block);
}

/** The digest of a volume of this size whose highest page has the hash `top`. */
export function digestOf(sizeBytes: number, top: Buffer): Buffer {
  const size = Buffer.alloc(8);
  size.writeBigUInt64BE(BigInt(sizeBytes));
  return chunkKey([digestStart, size, top]);
}

/** Work on a backup keeps about 80 bytes in memory for each 16 MiB of the volume's size. */
export const backedUpBytesMax = 64 * TiB;

/**
 * How many pages each level has, the lowest first. The last level has one page. Volumes have whole
 * blocks only. Throws a StoreError ("unsupported") if the volume is too large.
 */
export function pageCounts(sizeBytes: number): number[] {
  if (sizeBytes > backedUpBytesMax) {
    const text = `backups have volumes of up to ${sizeText(backedUpBytesMax)}`;
    throw new StoreError("unsupported", `${text}, and this one has ${sizeText(sizeBytes)}`);
  }
  const counts = [Math.max(1, Math.ceil(sizeBytes / grainBytes / fanOut))];
  while (counts.at(-1)! > 1) counts.push(Math.ceil(counts.at(-1)! / fanOut));
  return counts;
}
