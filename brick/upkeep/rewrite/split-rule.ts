import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { slackOf, splitSlackMax } from "../../cluster/placement/slack.ts";
import { heldBytesOf, logBytesOf, type NewChunk, planSplit, type Source } from "./rewrite-plan.ts";

/**
 * Splitting chunks frees space and defragmenting speeds up reads, but each undoes the other. So
 * chunks are split only while space is short, the most overwritten first, and merged only while it
 * is plentiful. The measure is a brick's slack: its free fraction after GC (cluster/slack.ts).
 */

/**
 * A chunk is split if that frees a fraction of it of at least this many times the brick's slack
 * (its free fraction after GC). Dead bytes in live chunks then level off at about the size of the
 * slack, which GC needs to work well.
 */
const freedPerSlack = 1.25;
/** A split that frees a smaller share of its chunk is never worth it. */
const freedShareMin = 1 / 32;
/** A shared chunk is split only if this fraction is dead, since splitting duplicates the rest. */
const sharedFreedShareMin = 2 / 3;

export interface Split {
  readonly source: Source;
  readonly pieces: readonly NewChunk[];
  /** The bytes that the split frees for each holder. The pieces of a coded chunk are copies. */
  readonly freedBytes: number;
}

/** The splits of one grain's chunks that would free space. */
export function possibleSplits(sources: readonly Source[]): Split[] {
  return sources.flatMap((source) => {
    if (!source.isRead.includes(0)) return [];
    if (sources.some((sibling) => sibling !== source && sibling.key.equals(source.key))) return [];
    const pieces = planSplit(source);
    const { holders, dataFragments = 1 } = source;
    const copiesPerHolder = 1 - (dataFragments - 1) / Math.max(dataFragments, holders.length);
    const freedBytes = heldBytesOf(source) - Math.ceil(copiesPerHolder * logBytesOf(pieces));
    const split = { source, pieces, freedBytes };
    return freedShareOf(split) >= freedShareMin ? [split] : [];
  });
}

/** Whether the split pays off even if other grains share the chunk. They may be split later. */
export function paysIfShared(split: Split): boolean {
  return freedShareOf(split) >= sharedFreedShareMin;
}

function freedShareOf({ source, freedBytes }: Split): number {
  return freedBytes / heldBytesOf(source);
}

/**
 * Whether to split the chunk now, storing `copies` copies of each resulting chunk. A brick that is
 * down cannot free its old copy, and another brick has to store the new ones in its place.
 */
export function isSplitDue(state: ClusterState, split: Split, copies: number): boolean {
  const { source, pieces } = split;
  const slack = slackOf(state, source.holders);
  if (slack >= splitSlackMax) return false;
  const upCount = source.holders.filter((brick) => isReachable(brickOf(state, brick))).length;
  const heldBytes =
    Math.min(upCount, copies + (source.dataFragments ?? 1) - 1) * heldBytesOf(source);
  const freedBytes = heldBytes - copies * logBytesOf(pieces);
  return freedBytes > 0 && freedBytes >= freedPerSlack * slack * heldBytes;
}
