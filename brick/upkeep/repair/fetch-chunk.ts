import { decodeChunkGetReply, encodeChunkGet, getStatus } from "../../chunk/chunk-messages.ts";
import { isIntact } from "../../chunk/fragment.ts";
import type { Calls } from "../../rpc/calls.ts";
import { messageType } from "../../rpc/message-types.ts";
import type { BrickNumber } from "../../sizes.ts";

const getTimeoutMs = 3000;

/** "without" means that the brick has sent no good copy; "away" means that it has not replied. */
type Fetched = Buffer | "without" | "away";

/** Fetches and verifies up to `getKeysMax` chunks. Call `release` when done with their bytes. */
export function fetchChunks(
  calls: Calls,
  keys: readonly Buffer[],
  from: BrickNumber,
): Promise<{ chunks: Fetched[]; release(): void }> {
  return new Promise((resolve) => {
    calls.call(from, messageType.chunkGet, encodeChunkGet(keys), getTimeoutMs, (reply) => {
      const results = reply.ok ? decodeChunkGetReply(reply.parts) : null;
      const chunks = keys.map((key, at): Fetched => {
        const result = results?.[at];
        if (result === undefined) return "away";
        const isGood = result.status === getStatus.found && isIntact(key, result.bytes);
        return isGood ? result.bytes : "without";
      });
      resolve({ chunks, release: () => reply.ok && reply.release?.() });
    });
  });
}

/** Fetches a chunk alone. Its holder then verifies it too, and notices if its copy is damaged. */
export async function fetchChunk(calls: Calls, key: Buffer, from: BrickNumber): Promise<Fetched> {
  return (await fetchChunks(calls, [key], from)).chunks[0]!;
}
