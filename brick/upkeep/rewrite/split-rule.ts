import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { slackOf, splitSlackMax } from "../../cluster/slack.ts";
import { logBytesOf, type NewChunk, planSplit, type Source } from "./rewrite-plan.ts";

/**
 * Splitting and packing undo each other, and both cost writes. So chunks are split only while
 * space is short, those with the most hidden bytes first, and packed only while it is plentiful.
 * The measure is a brick's slack (cluster/slack.ts).
 */

/**
 * A chunk is split if the fraction of it that is freed is at least this multiple of the slack.
 * Hidden bytes then level off at about the size of the slack, which GC needs to work well.
 */
const freedPerSlack = 1.25;
/** A split that frees a smaller share of its chunk is never worth it. */
const freedShareMin = 1 / 32;
/** A shared chunk is split only if this fraction is hidden, since its live part gets duplicated. */
const sharedFreedShareMin = 2 / 3;

export interface Split {
  readonly source: Source;
  readonly pieces: readonly NewChunk[];
  /** The bytes that the split frees in each copy. */
  readonly freedBytes: number;
}

/** The splits of one grain's chunks that would free space. */
export function possibleSplits(sources: readonly Source[]): Split[] {
  return sources.flatMap((source) => {
    if (!source.isRead.includes(0)) return [];
    if (sources.some((sibling) => sibling !== source && sibling.key.equals(source.key))) return [];
    const pieces = planSplit(source);
    const split = { source, pieces, freedBytes: logBytesOf([source]) - logBytesOf(pieces) };
    return freedShareOf(split) >= freedShareMin ? [split] : [];
  });
}

/** Whether the split pays off even if other grains share the chunk. They may be split later. */
export function paysIfShared(split: Split): boolean {
  return freedShareOf(split) >= sharedFreedShareMin;
}

function freedShareOf({ source, freedBytes }: Split): number {
  return freedBytes / logBytesOf([source]);
}

/**
 * Whether to split now, storing `copies` copies of the pieces. A holder that is down frees nothing,
 * and another brick has to store its copy of the pieces.
 */
export function isSplitDue(state: ClusterState, split: Split, copies: number): boolean {
  const { source, pieces } = split;
  const slack = slackOf(state, source.holders);
  if (slack >= splitSlackMax) return false;
  const upCount = source.holders.filter((brick) => isReachable(brickOf(state, brick))).length;
  const heldBytes = Math.min(upCount, copies) * logBytesOf([source]);
  const freedBytes = heldBytes - copies * logBytesOf(pieces);
  return freedBytes > 0 && freedBytes >= freedPerSlack * slack * heldBytes;
}
