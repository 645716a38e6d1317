/** The part of statfs(2) that counts space. */
type BlockCounts = Readonly<Record<"frsize" | "blocks" | "bavail" | "bfree", number>>;

export interface FileSystemSpace {
  /** Some file systems in user space report 0. */
  readonly sizeBytes: number;
  readonly freeBytes: number;
  /** This includes the blocks that are reserved for root. */
  readonly freeForRootBytes: number;
}

/**
 * Blocks are counted in units of `frsize` (statvfs(3)). `bsize` is the best size for a transfer,
 * which on virtiofs is 256 times as large.
 */
export function spaceOf({ frsize, blocks, bavail, bfree }: BlockCounts): FileSystemSpace {
  return {
    sizeBytes: blocks * frsize,
    freeBytes: bavail * frsize,
    freeForRootBytes: bfree * frsize,
  };
}
