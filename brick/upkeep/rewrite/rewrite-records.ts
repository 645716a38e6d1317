import type { Branches } from "../../cluster/branches.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import type { RewrittenRecord } from "../../map/messages/entry-tail.ts";
import { recordsOfGrain } from "../../map/replica/grain-records.ts";
import { mayBeReadAgain, readPartOf } from "../../map/replica/needed-records.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { type Extent, encodeGrain, hasChunk } from "../../map/table/grain.ts";
import {
  heldBytesOf,
  repointed,
  type Source,
  type StoredChunk,
  sourcesOf,
} from "./rewrite-plan.ts";

/** A grain in one of this primary's shards, with the state needed to find who still reads it. */
export interface GrainInShard {
  readonly replica: Replica;
  readonly branches: Branches;
  state(): ClusterState;
  readonly branch: number;
  readonly grain: number;
}

/** A record reduced to the extents that a volume, snapshot or clone still reads. */
export interface ReadRecord extends Omit<TableEntry, "bytes"> {
  /** The extents that nothing reads any more, because every clone has overwritten them. */
  readonly covered: readonly Extent[];
}

/** The grain's map records that a volume, snapshot or clone still reads. */
export function readRecords(
  { replica, branches, state, branch, grain }: GrainInShard,
  records: readonly TableEntry[] = recordsOfGrain(replica, branch, grain),
): ReadRecord[] {
  return records.flatMap((entry) => {
    const read = readPartOf(replica, branches, state(), entry);
    if (read === null) return [];
    const value = mayBeReadAgain(replica, entry, read) ? entry.value : read;
    const isCovered = (extent: Extent) =>
      hasChunk(extent) && !value.extents.some(({ key }) => key.equals(extent.key));
    const covered = value === entry.value ? [] : entry.value.extents.filter(isCovered);
    return [{ ...entry, value, covered }];
  });
}

/** Rereads the grain's records and points them at the new chunks. Omits unchanged records. */
export function movedRecords(
  at: GrainInShard,
  chunks: readonly StoredChunk[],
  records?: readonly TableEntry[],
): RewrittenRecord[] {
  return readRecords(at, records).flatMap(({ generation, value, covered }) => {
    const extents = repointed(value.extents, chunks) ?? (covered.length > 0 ? value.extents : null);
    return extents === null ? [] : [{ generation, record: encodeGrain({ ...value, extents }) }];
  });
}

/** The size, over all copies, of the chunks that every clone using them has overwritten. */
export function coveredBytesOf(records: readonly ReadRecord[]): number {
  const covered = sourcesOf(records.map((record) => record.covered));
  if (covered.size === 0) return 0;
  for (const name of sourcesOf(records.map(({ value }) => value.extents)).keys())
    covered.delete(name);
  const bytesOf = (source: Source) => source.holders.length * heldBytesOf(source);
  return [...covered.values()].reduce((sum, source) => sum + bytesOf(source), 0);
}
