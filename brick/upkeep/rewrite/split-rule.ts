import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { slackOf, splitSlackMax } from "../../cluster/slack.ts";
import { logBytesOf, type NewChunk, planSplit, type Source } from "./rewrite-plan.ts";

/**
 * Splitting and packing undo each other, and both cost writes. So chunks are split only while
 * space is short, those with the most hidden bytes first, and packed only while it is plentiful.
 * The measure is a brick's slack (cluster/slack.ts).
 */

/**
 * A chunk is split if that frees this many times the slack, as a share of the chunk. Hidden bytes
 * then settle at about the size of the slack, which garbage collection needs to work well.
 */
const freedPerSlack = 1.25;
/** A split that frees a smaller share of its chunk is never worth it. */
const freedShareMin = 1 / 32;
/** A chunk that other grains name too is split only when so little of it is stored once more. */
const sharedFreedShareMin = 2 / 3;

export interface Split {
  readonly source: Source;
  readonly pieces: readonly NewChunk[];
  /** What it frees of each copy. */
  readonly freedBytes: number;
}

/** The splits that would free space, of the chunks of one grain. */
export function possibleSplits(sources: readonly Source[]): Split[] {
  return sources.flatMap((source) => {
    if (!source.isRead.includes(0)) return [];
    if (sources.some((other) => other !== source && other.key.equals(source.key))) return [];
    const pieces = planSplit(source);
    const split = { source, pieces, freedBytes: logBytesOf([source]) - logBytesOf(pieces) };
    return freedShareOf(split) >= freedShareMin ? [split] : [];
  });
}

/** Whether the split is of use although other grains name the chunk. They may follow. */
export function paysIfShared(split: Split): boolean {
  return freedShareOf(split) >= sharedFreedShareMin;
}

function freedShareOf({ source, freedBytes }: Split): number {
  return freedBytes / logBytesOf([source]);
}

/**
 * Whether to split now, into pieces of so many copies. A holder that is down frees nothing, and
 * the others have to take its copy of the pieces.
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
