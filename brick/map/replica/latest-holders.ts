import type { OwnedKey } from "../../chunk/owner.ts";
import type { BrickNumber } from "../../sizes.ts";
import { type Extent, rehint } from "../table/grain.ts";
import type { GrainKey } from "../table/map-table-keys.ts";
import { fragmentIndexOf } from "../table/stored-parts.ts";
import type { Replica } from "./replica-state.ts";

/**
 * A record may name a holder that a pending hint removes. That brick may never have had the chunk,
 * and a fallback keeps such a hint pending for long (new-hints.ts). So a holder that cannot be
 * asked is carried into a new entry only if the pending hints leave it in the record.
 */

/** A grain's extents, with the holders that the pending hints for these records give them. */
export function withPendingHints(
  { metadata, pending }: Replica,
  extents: readonly Extent[],
  isFor: (record: GrainKey) => boolean,
): readonly Extent[] {
  let record = { op: 0, generation: 0, extents };
  for (let op = metadata.commitOp + 1; op <= metadata.lastOp; op += 1) {
    const { branch, hints } = pending.get(op)!;
    for (const hint of hints) if (isFor({ branch, ...hint })) record = rehint(record, op, hint);
  }
  return record.extents;
}

/**
 * Whether a hint for this chunk or fragment may list a brick that was not asked for it. It may if
 * the record no longer names the chunk, because the hint then has no effect.
 */
export function mayListUnasked(
  replica: Replica,
  record: GrainKey,
  { key, owner }: OwnedKey,
  brick: BrickNumber,
): boolean {
  const { table, shard, metadata } = replica;
  const { extents = [] } = table.get("base", shard, metadata.incarnation, record) ?? {};
  const isSame = ({ branch, grain, generation }: GrainKey) =>
    branch === record.branch && grain === record.grain && generation === record.generation;
  const listed = withPendingHints(replica, extents, isSame).flatMap((extent) => {
    if (extent.owner !== owner) return [];
    if (!extent.dataFragments) return extent.key.equals(key) ? extent.holders.includes(brick) : [];
    const index = fragmentIndexOf(extent, key);
    return index === null ? [] : extent.holders[index] === brick;
  });
  return listed.length === 0 || listed.includes(true);
}
