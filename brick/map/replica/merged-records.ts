import { noOwner } from "../../chunk/owner.ts";
import type { Branches } from "../../cluster/branches.ts";
import type { ClusterState, Point } from "../../cluster/cluster-state.ts";
import { type Flattening, mergedGeneration, mergedPoint } from "../../cluster/flattening.ts";
import type { PreservedRecord } from "../messages/entry-tail.ts";
import type { TableEntry } from "../table/cached-records.ts";
import { type Extent, encodeGrain, layOver, withoutSectorsOf } from "../table/grain.ts";
import { mayBeReadAgain, readPartOf } from "./needed-records.ts";
import { findPendingChange, isOwnChange } from "./pending-changes.ts";
import { isWhole, readPoint } from "./read-points.ts";
import type { Replica } from "./replica-state.ts";

/**
 * The records that a flattening's new branch still lacks for these grains. The caller must propose
 * them with no await in between. Null if one of their sources is being corrected or rewritten: a
 * copy would bring back the old place, which repair believes to be gone. Null also while it is open
 * whether a source still has a reader.
 */
export function mergedRecords(
  replica: Replica,
  branches: Branches,
  state: ClusterState,
  flattening: Flattening,
  grains: Iterable<number>,
): { records: PreservedRecord[]; sources: Extent[] } | null {
  const records: PreservedRecord[] = [];
  const sources: Extent[] = [];
  for (const grain of grains) {
    if (readPoint(replica, mergedPoint(flattening), grain, 1).length > 0) continue;
    let extents: readonly Extent[] = [];
    for (const origin of flattening.origins.slice(0, -1)) {
      if (isWhole(extents)) break;
      const source = recordAt(replica, origin, grain);
      if (source === null || withoutSectorsOf(source.value.extents, extents).length === 0) continue;
      if (findPendingChange(replica, source, isOwnChange) !== undefined) return null;
      // What nobody reads is no longer marked, so its chunks may be gone already.
      const read = readPartOf(replica, branches, state, source);
      if (mayBeReadAgain(replica, source, read)) return null;
      if (read !== null) extents = layOver(read.extents, extents);
    }
    sources.push(...extents);
    const copies = extents.map((extent) => ({ ...extent, owner: noOwner }));
    const record = { op: 0, generation: mergedGeneration - 1, extents: copies };
    if (extents.length > 0) records.push({ grain, record: encodeGrain(record) });
  }
  return { records, sources };
}

/** The grain's record at a point, with its key. Of these records, only past ones come with one. */
function recordAt(replica: Replica, point: Point, grain: number): TableEntry | null {
  const [found] = readPoint(replica, point, grain, 1);
  return found === undefined ? null : { branch: point.branch, generation: 0, ...found };
}
