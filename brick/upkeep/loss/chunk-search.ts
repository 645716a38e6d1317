import { decodeChunkHasReply, encodeChunkHas, hasKeysMax } from "../../chunk/chunk-messages.ts";
import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { mayHoldChunks } from "../../cluster/placement.ts";
import type { Calls } from "../../rpc/calls.ts";
import { messageType } from "../../rpc/message-types.ts";
import type { BrickNumber } from "../../sizes.ts";

const askTimeoutMs = 3000;

export interface SoughtChunk {
  readonly key: Buffer;
  /** The bricks that the address map lists as having a copy of the chunk. */
  readonly holders: readonly BrickNumber[];
}

/**
 * Finds the chunks that no responding brick has. It first asks the bricks that the map lists for
 * each chunk, then all others. `isCertain` means that every brick answered, so the chunks are lost.
 */
export async function findMissing<Chunk extends SoughtChunk>(
  calls: Calls,
  state: ClusterState,
  chunks: readonly Chunk[],
): Promise<{ missing: Chunk[]; isCertain: boolean }> {
  const missing = new Set(chunks);
  // A brick that is still joining holds no chunks.
  const bricks = Object.values(state.bricks)
    .filter((brick) => mayHoldChunks(brick) && brick.status !== "joining")
    .map(({ number }) => number);
  const ask = async (brick: BrickNumber, sought: readonly Chunk[]): Promise<boolean> => {
    for (let from = 0; from < sought.length; from += hasKeysMax) {
      const part = sought.slice(from, from + hasKeysMax);
      const has = isReachable(brickOf(state, brick)) ? await askHas(calls, brick, part) : null;
      if (has === null) return false;
      for (const [at, chunk] of part.entries()) if (has[at]) missing.delete(chunk);
    }
    return true;
  };
  const heldBy = (brick: BrickNumber) => chunks.filter(({ holders }) => holders.includes(brick));
  await Promise.all(bricks.map((brick) => ask(brick, heldBy(brick))));
  const answered = await Promise.all(bricks.map((brick) => ask(brick, [...missing])));
  return { missing: [...missing], isCertain: missing.size === 0 || !answered.includes(false) };
}

function askHas(
  calls: Calls,
  brick: BrickNumber,
  chunks: readonly SoughtChunk[],
): Promise<boolean[] | null> {
  const body = encodeChunkHas(chunks.map(({ key }) => key));
  return new Promise((resolve) => {
    calls.call(brick, messageType.chunkHas, body, askTimeoutMs, (reply) => {
      const has = reply.ok ? decodeChunkHasReply(reply.body) : null;
      resolve(has?.length === chunks.length ? has : null);
    });
  });
}
