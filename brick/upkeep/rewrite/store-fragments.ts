import {
  chunkPutMessage,
  decodeChunkPutReply,
  encodeChunkPut,
  putStatus,
} from "../../chunk/chunk-messages.ts";
import { cutChunk, fragmentName } from "../../chunk/fragment.ts";
import type { ChunkOrigin } from "../../chunk/key.ts";
import { grainTagOf } from "../../chunk/owner.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { type Code, fragmentBricks } from "../../cluster/volume-codes.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";

/** If the new chunks are not stored after this time, the rewrite ends and GC frees them. */
export const storeTimeoutMs = 10_000;

/**
 * Cuts a chunk, and stores each fragment on its brick, protected from garbage collection as of the
 * epoch of `state`. Resolves to the holders once all fragments are durable, or else to null.
 * `near` are the bricks that have the data now.
 */
export async function storeFragments(
  calls: Calls,
  state: ClusterState,
  code: Code,
  { key, origin, content }: { key: Buffer; origin: ChunkOrigin; content: Buffer },
  near: readonly BrickNumber[],
): Promise<BrickNumber[] | null> {
  const holders = fragmentBricks(state, code, key, [], undefined, near);
  if (holders.includes(0)) return null;
  const dataFragments = code.dataFragments!;
  const puts = cutChunk(key, content, dataFragments, holders.length).map((bytes, index) => {
    const name = fragmentName(key, dataFragments, index);
    const body = encodeChunkPut(name, origin, bytes, state.gcEpoch, "new", grainTagOf(origin));
    return new Promise<boolean>((resolve) => {
      calls.call(holders[index]!, chunkPutMessage, body, storeTimeoutMs, (reply) => {
        const status = reply.ok ? decodeChunkPutReply(reply.body) : null;
        resolve(status === putStatus.stored || status === putStatus.deduplicated);
      });
    });
  });
  return (await Promise.all(puts)).includes(false) ? null : holders;
}
