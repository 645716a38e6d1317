import { plainKeyOf } from "../../map/table/grain.ts";
import type { HeldChunk } from "../../map/table/stored-parts.ts";
import type { LentMemory } from "../../memory/lent-memory.ts";
import type { MissingCopy } from "./missing-copies.ts";

export type FetchOutcome =
  /**
   * If set, `memory` is the pooled memory of `bytes`. Hold it to keep them past the callback.
   * `isDegraded` says that a data fragment did not come from the brick that the extent names.
   * `missing` has the holders that lack their copy; see missing-copies.ts.
   */
  | {
      ok: true;
      bytes: Buffer;
      memory: LentMemory | null;
      isDegraded?: boolean;
      missing?: readonly MissingCopy[] | undefined;
    }
  /** Every brick that may hold the chunk has reported it absent or damaged. */
  | { ok: false; fault: "lost" }
  /** The chunk was not found, but some bricks were not asked or have not answered. */
  | { ok: false; fault: "away" };

/**
 * Names a chunk in one storage form. A rewrite changes the form and keeps the key, so a search that
 * failed for one form says nothing about another.
 */
export function searchName(chunk: HeldChunk): string {
  const name = plainKeyOf(chunk).toString("latin1");
  return chunk.dataFragments === undefined ? name : name + chunk.dataFragments;
}

/**
 * Data are lost if the map still has a chunk of this name after a search has failed. The owner is
 * part of the name, because a chunk may be released and then written again.
 */
export function lossName(chunk: HeldChunk): string {
  return `${searchName(chunk)}/${chunk.owner}`;
}
