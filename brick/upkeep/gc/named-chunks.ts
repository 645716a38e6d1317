import { grainTagOf, noOwner, type OwnedKey, ownedName } from "../../chunk/owner.ts";
import { ownBranch } from "../../cluster/branch-numbers.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { isSteady } from "../../cluster/epochs.ts";
import type { Wanted } from "../../cluster/placement/device-classes.ts";
import type { GrainKey } from "../../map/table/map-table-keys.ts";
import type { StoredPart } from "../../map/table/stored-parts.ts";
import type { BrickNumber } from "../../sizes.ts";
import { MarkPage } from "./mark-page.ts";

/** A chunk or a fragment as one map record names it. */
export interface NamedChunk extends StoredPart, Wanted {
  readonly pins: readonly BrickNumber[];
  readonly record: GrainKey;
  /** The holders that have answered that they have the chunk, or lack it: one bit for each. */
  having: number;
  lacking: number;
}

export function markOf(chunk: NamedChunk): OwnedKey {
  if (chunk.owner !== noOwner) return chunk;
  const { branch, grain } = chunk.record;
  return { key: chunk.key, owner: grainTagOf({ branch: ownBranch(branch), grain }) };
}

/** The chunks to mark at each brick that the map lists. Skips bricks that will not sweep. */
export function byHolder(
  state: ClusterState,
  chunks: readonly NamedChunk[],
): Map<BrickNumber, NamedChunk[]> {
  const byBrick = new Map<BrickNumber, NamedChunk[]>();
  for (const chunk of chunks) {
    for (const brick of chunk.holders) {
      if (byBrick.get(brick)?.push(chunk) === undefined) byBrick.set(brick, [chunk]);
    }
  }
  return new Map([...byBrick].filter(([brick]) => isSteady(state, brick)));
}

export function noteAnswers(
  brick: BrickNumber,
  chunks: readonly NamedChunk[],
  has: readonly boolean[],
): void {
  for (const [at, chunk] of chunks.entries()) {
    const bit = 1 << chunk.holders.indexOf(brick);
    if (has[at]) chunk.having |= bit;
    else chunk.lacking |= bit;
  }
}

/**
 * Nearly every chunk has the copies that it should, where the map says, and needs no more work.
 * Returns the others, with all records that name them and the answers so far.
 */
export function unsettledOf(chunks: readonly NamedChunk[]): MarkPage {
  const isUnsettled = ({ holders, copies, having }: NamedChunk) =>
    holders.length !== copies || having !== (1 << copies) - 1;
  const names = new Set(chunks.filter(isUnsettled).map(ownedName));
  const page = new MarkPage();
  if (names.size === 0) return page;
  for (const chunk of chunks) {
    const { holders, copies, deviceClass, pins, having, lacking } = chunk;
    if (!names.has(ownedName(chunk))) continue;
    page.add(chunk, copies, pins, deviceClass);
    for (const [at, brick] of holders.entries()) {
      if ((having | lacking) & (1 << at))
        page.noteAnswer(brick, [chunk], [(having & (1 << at)) !== 0]);
    }
  }
  return page;
}
