/**
 * The record of lost data (brick/upkeep/loss/). It is part of the cluster state so that every brick
 * reports the same losses, even after a restart.
 */
export interface LossChecksRecord {
  /** Incremented whenever data may have been lost, which starts a loss check of every shard. */
  readonly round: number;
  /** For each shard, the last round that it completed and any data loss that was found. */
  readonly shards: {
    readonly [shard: string]: { readonly round: number; readonly loss?: ShardLoss };
  };
}

/** Chunks that one shard of the map references, but that no brick has. */
export interface FoundLoss {
  /** The number of lost chunks that a volume, snapshot or journal reads. */
  readonly chunks: number;
  /** The losses per branch (volume history). Empty if nothing reads the lost chunks. */
  readonly branches: readonly BranchLoss[];
  /** True if a size limit was reached, so that more is lost than is listed. */
  readonly isPartial: boolean;
}

export interface ShardLoss extends FoundLoss {
  /** When the loss was first found, by the leader's wall clock. */
  readonly sinceMs: number;
}

export interface BranchLoss {
  readonly branch: number;
  /** The bytes lost from the live volume. */
  readonly present: LostBytes;
  /** The bytes lost from any of the volume's snapshots and recovery points. */
  readonly past: LostBytes;
  /** Identifies the affected snapshots by their generation numbers, ascending. */
  readonly generations: readonly number[];
  readonly isInJournal: boolean;
}

/** The first byte, and the byte after the last. */
export type ByteRange = readonly [number, number];

export interface LostBytes {
  readonly bytes: number;
  /** The first lost ranges, ascending. They are exact, because operators will overwrite them. */
  readonly ranges: readonly ByteRange[];
}

/** Size limits for one shard's loss report, so that it fits into a single Raft command. */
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

export function withoutRange(ranges: readonly ByteRange[], [from, to]: ByteRange): ByteRange[] {
  return ranges
    .flatMap(([first, end]): ByteRange[] => [
      [first, Math.min(end, from)],
      [Math.max(first, to), end],
    ])
    .filter(([first, end]) => first < end);
}

/** Covers the ranges with at most `countMax`, by closing the narrowest gaps between them. */
export function coveringRanges(ranges: readonly ByteRange[], countMax: number): ByteRange[] {
  const joined = joinedRanges(ranges);
  const gaps = joined.slice(1).map(([first], at): ByteRange => [joined[at]![1], first]);
  gaps.sort((a, b) => bytesIn([b]) - bytesIn([a]));
  return joinedRanges([...joined, ...gaps.slice(countMax - 1)]);
}
