import {
  chunkGetMessage,
  decodeChunkGetReply,
  encodeChunkGet,
  getStatus,
} from "../../chunk/chunk-messages.ts";
import { isIntact, placeOfName, rebuildFragment, siblingNames } from "../../chunk/fragment.ts";
import type { OutboardKeeper } from "../../chunk/key.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";

/** "without" means that the brick has sent no good copy; "away", that it is silent or busy. */
type Fetched = Buffer | "without" | "away";

/** Fetches and verifies up to `getKeysMax` chunks. Call `release` when done with their bytes. */
export function fetchChunks(
  calls: Calls,
  keys: readonly Buffer[],
  from: BrickNumber,
  keeper: OutboardKeeper | null = null,
): Promise<{ chunks: Fetched[]; release(): void }> {
  return new Promise((resolve) => {
    calls.call(from, chunkGetMessage, encodeChunkGet(keys), chunkGetMessage.timeoutMs, (reply) => {
      const results = reply.ok ? decodeChunkGetReply(reply.parts) : null;
      const chunks = keys.map((key, at): Fetched => {
        const result = results?.[at];
        if (result === undefined || result.status === getStatus.io) return "away";
        const isGood = result.status === getStatus.found && isIntact(key, result.bytes, keeper);
        return isGood ? result.bytes : "without";
      });
      resolve({ chunks, release: () => reply.ok && reply.release?.() });
    });
  });
}

/**
 * Gets a fragment from these bricks, or rebuilds it from any k others of its chunk that they have.
 * It needs no map, because the names of the others follow from `name`. A name that is not a
 * fragment's gives "without".
 */
export async function fetchFragment(
  calls: Calls,
  name: Buffer,
  bricks: readonly BrickNumber[],
): Promise<Fetched> {
  const place = placeOfName(name);
  if (place === null) return "without";
  const { dataFragments, index } = place;
  const names = siblingNames(name, place);
  const found = new Map<number, Buffer>();
  let failure: Fetched = "without";
  const left = [...bricks];
  while (found.size < dataFragments && !found.has(index) && left.length > 0) {
    const asked = left.splice(0, dataFragments - found.size).map(async (brick) => {
      const { chunks, release } = await fetchChunks(calls, names, brick);
      for (const [at, bytes] of chunks.entries()) {
        if (typeof bytes !== "string") found.set(at, Buffer.from(bytes));
        else if (bytes === "away") failure = bytes;
      }
      release();
    });
    await Promise.all(asked);
  }
  return found.get(index) ?? rebuildFragment(name, [...found.values()]) ?? failure;
}

/** Fetches one chunk, and has its holder verify it too, so that a damaged copy is noticed. */
export async function fetchChunk(calls: Calls, key: Buffer, from: BrickNumber): Promise<Fetched> {
  return (await fetchChunks(calls, [key], from)).chunks[0]!;
}
