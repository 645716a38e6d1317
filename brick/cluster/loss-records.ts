/**
 * The cluster state's record of lost data (brick/upkeep/loss/). It lies there so that every brick
 * tells the same, also after a restart.
 */
export interface AuditRecord {
  /** Grows whenever data may have been lost. Every shard is then audited. */
  readonly round: number;
  /** By shard: the last round in which it was audited, and what is lost; absent: nothing. */
  readonly shards: {
    readonly [shard: string]: { readonly round: number; readonly loss?: ShardLoss };
  };
}

/** Chunks that the map of one shard names, and that no brick has. */
export interface FoundLoss {
  /** How many of them a volume, a snapshot or a journal reads. */
  readonly chunks: number;
  /** The branches of those readers. Empty if only records name the chunks that nobody reads. */
  readonly branches: readonly BranchLoss[];
  /** A limit was reached: more is lost than this says. */
  readonly isPartial: boolean;
}

export interface ShardLoss extends FoundLoss {
  /** The leader's wall clock when it was first found. */
  readonly sinceMs: number;
}

export interface BranchLoss {
  readonly branch: number;
  /** What the volume lacks that writes the branch. */
  readonly present: LostBytes;
  /** What any of its snapshots and recovery points lack. */
  readonly past: LostBytes;
  /** The generations of those snapshots, ascending. */
  readonly generations: readonly number[];
  readonly isInJournal: boolean;
}

/** The first byte, and the byte after the last. */
export type ByteRange = readonly [number, number];

export interface LostBytes {
  readonly bytes: number;
  /** The first ranges, ascending. They are exact, because operators overwrite them. */
  readonly ranges: readonly ByteRange[];
}

/** Bounds of one shard's record, which must fit a command. */
export const lostBranchesMax = 32;
export const lostGenerationsMax = 256;
export const lostRangesMax = 16;

/** Sorts the ranges, and joins those that touch or overlap. */
export function joinedRanges(ranges: readonly ByteRange[]): ByteRange[] {
  const joined: [number, number][] = [];
  for (const [first, end] of ranges.toSorted(([a], [b]) => a - b)) {
    const last = joined.at(-1);
    if (last !== undefined && first <= last[1]) last[1] = Math.max(last[1], end);
    else joined.push([first, end]);
  }
  return joined;
}

export function bytesIn(ranges: readonly ByteRange[]): number {
  return ranges.reduce((sum, [first, end]) => sum + end - first, 0);
}
