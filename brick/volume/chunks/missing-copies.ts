import { chunkHealMessage, encodeChunkHeal, healKeysMax } from "../../chunk/heal-messages.ts";
import type { MapLookupReply } from "../../map/messages/map-messages.ts";
import { type HeldChunk, partsOf } from "../../map/table/stored-parts.ts";
import type { Clock } from "../../platform/platform.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";

/**
 * A brick that lacks a chunk cannot know that it should have it. Only the part that has asked it
 * knows the map record. But that record may be old: the chunk may have been released or moved
 * since, and that is no damage. So whatever gets the answer "absent" from a listed holder reads the
 * record again afterwards, and the holder is told to heal if it is still listed.
 */

/** A brick has answered that it lacks this chunk or fragment. */
export interface MissingCopy {
  readonly key: Buffer;
  readonly brick: BrickNumber;
}

/** A look-up is not repeated after this time, so that they cannot pile up while a shard is down. */
const lookUpMsMax = 2000;

/** `chunks` must have been read from the map after the answers had arrived. */
export function healIfListed(
  calls: Calls,
  missing: readonly MissingCopy[],
  chunks: readonly HeldChunk[],
): void {
  if (missing.length === 0) return;
  const parts = chunks.flatMap(partsOf);
  const listed = missing.filter(({ key, brick }) =>
    parts.some((part) => part.holders.includes(brick) && part.key.equals(key)),
  );
  for (const [brick, copies] of Map.groupBy(listed, ({ brick }) => brick)) {
    const keys = copies.map(({ key }) => key);
    tellToHeal(calls, brick, keys);
  }
}

export function tellToHeal(calls: Calls, brick: BrickNumber, keys: readonly Buffer[]): void {
  for (let from = 0; from < keys.length; from += healKeysMax) {
    const some = keys.slice(from, from + healKeysMax).map((key) => Buffer.from(key));
    calls.tell(brick, chunkHealMessage, encodeChunkHeal(some));
  }
}

/** The callbacks of a gateway's look-up of a grain, which carry out `healIfListed`. */
export function healingLookUp(calls: Calls, clock: Clock, missing: readonly MissingCopy[]) {
  const endMs = clock.nowMs() + lookUpMsMax;
  return {
    wanted: () => clock.nowMs() < endMs,
    done: (reply: MapLookupReply | null) =>
      healIfListed(calls, missing, [...(reply?.grains.values() ?? [])].flat()),
  };
}
