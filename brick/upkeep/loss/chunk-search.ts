import { chunkHasMessage, hasKeysMax } from "../../chunk/chunk-messages.ts";
import { fragmentNames } from "../../chunk/fragment.ts";
import { chunkMarkMessage } from "../../chunk/mark-messages.ts";
import { noOwner } from "../../chunk/owner.ts";
import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { mayHoldChunks } from "../../cluster/placement/placement.ts";
import { isMarkedLost } from "../../map/table/grain.ts";
import { type HeldChunk, partsOf } from "../../map/table/stored-parts.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import { keyName } from "../../store/index/chunk-index.ts";
import type { MissingCopy } from "../../volume/chunks/missing-copies.ts";

type Ask = (brick: BrickNumber, names: readonly Buffer[]) => Promise<boolean[] | null>;

/**
 * Finds the chunks that the responding bricks have no copy of, or fewer than k fragments. It first
 * asks the bricks that the map lists for each chunk, then all bricks. `isCertain` means that every
 * brick answered, or that none can have them, so the chunks are lost. `thin` has the other chunks
 * that a listed brick lacks.
 */
export async function findMissing<Chunk extends HeldChunk>(
  calls: Calls,
  state: ClusterState,
  chunks: readonly Chunk[],
): Promise<{ missing: Chunk[]; isCertain: boolean; thin: Map<Chunk, MissingCopy[]> }> {
  const absent = new Set<string>();
  const found = new Set<string>();
  const isMissing = (chunk: Chunk) =>
    namesOf(chunk).filter((name) => found.has(keyName(name))).length < (chunk.dataFragments ?? 1);
  // A brick that is still joining holds no chunks.
  const bricks = Object.values(state.bricks)
    .filter((brick) => mayHoldChunks(brick) && brick.status !== "joining")
    .map(({ number }) => number);
  const ask = async (brick: BrickNumber, sought: readonly Buffer[], how: Ask): Promise<boolean> => {
    for (let from = 0; from < sought.length; from += hasKeysMax) {
      const names = sought.slice(from, from + hasKeysMax);
      const has = isReachable(brickOf(state, brick)) ? await how(brick, names) : null;
      if (has?.length !== names.length) return false;
      for (const [at, name] of names.entries()) {
        if (has[at]) found.add(keyName(name));
        else absent.add(`${keyName(name)}${brick}`);
      }
    }
    return true;
  };
  const look: Ask = (brick, names) => calls.request(brick, chunkHasMessage, names);
  // A copy that the map does not list may have another owner, whose release must not drop it.
  const claim: Ask = (brick, names) => {
    const chunks = names.map((key) => ({ key, owner: noOwner }));
    return calls.request(brick, chunkMarkMessage, {
      gcEpoch: state.gcEpoch,
      source: "other",
      chunks,
    });
  };
  const parts = chunks.flatMap(partsOf);
  const heldBy = (brick: BrickNumber) =>
    parts.filter(({ holders }) => holders.includes(brick)).map(({ key }) => key);
  await Promise.all(bricks.map((brick) => ask(brick, heldBy(brick), look)));
  const doubtful = chunks.filter(isMissing);
  const names = doubtful.flatMap(namesOf);
  const answered = await Promise.all(bricks.map((brick) => ask(brick, names, claim)));
  const missing = doubtful.filter(isMissing);
  const thin = new Map<Chunk, MissingCopy[]>();
  for (const chunk of absent.size === 0 ? [] : chunks) {
    const copies = partsOf(chunk)
      .flatMap(({ key, holders }) => holders.map((brick) => ({ key, brick })))
      .filter(({ key, brick }) => absent.has(`${keyName(key)}${brick}`));
    if (copies.length > 0 && !isMissing(chunk)) thin.set(chunk, copies);
  }
  return { missing, isCertain: missing.every(isMarkedLost) || !answered.includes(false), thin };
}

/** The chunk's key, or the names of all fragments that it can have. */
function namesOf({ key, dataFragments }: HeldChunk): Buffer[] {
  return dataFragments === undefined ? [key] : fragmentNames(key, dataFragments);
}
