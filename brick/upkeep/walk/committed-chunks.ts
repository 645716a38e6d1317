import { pastBranch } from "../../cluster/branch-numbers.ts";
import type { MapRecord } from "../../cluster/placement/redundancy.ts";
import { type Entry, newChunksOf } from "../../map/messages/entry.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { decodeGrain, hasStoredChunk } from "../../map/table/grain.ts";
import { fragmentIndexOf, type HeldChunk } from "../../map/table/stored-parts.ts";
import { recordOfHint } from "./fitting-hints.ts";

/**
 * The chunks that an entry has just put into the map, with their records. A job must judge them as
 * its scan would, or every commit would call for another scan. A fragment's hint stands for its
 * chunk, as that is now.
 */
export function committedChunks(
  replica: Replica,
  entry: Entry,
): (MapRecord & { readonly chunks: readonly HeldChunk[] })[] {
  const { kind, branch } = entry;
  if (kind === "rewrite") {
    return entry.rewritten.map(({ generation, record }) => {
      const value = decodeGrain(record)!;
      const chunks = value.extents.filter(hasStoredChunk);
      return { branch: generation === 0 ? branch : pastBranch(branch), generation, value, chunks };
    });
  }
  if (kind !== "rehint")
    return [
      { branch, generation: 0, value: entry, chunks: newChunksOf(entry).filter(hasStoredChunk) },
    ];
  return entry.hints.flatMap((hint) => {
    const value = recordOfHint(replica, branch, hint);
    if (value === undefined) return [];
    const chunks = value.extents.filter(
      (extent) =>
        (extent.owner === hint.owner && extent.key.equals(hint.key)) ||
        fragmentIndexOf(extent, hint.key) !== null,
    );
    return { branch, generation: hint.generation, value, chunks };
  });
}
