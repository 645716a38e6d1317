import { isPastBranch, ownBranch } from "../../cluster/branch-numbers.ts";
import { type Branches, liveGeneration, type Reader } from "../../cluster/branches.ts";
import type { ClusterState, Point } from "../../cluster/cluster-state.ts";
import type { TableEntry } from "../table/cached-records.ts";
import { type Extent, type Grain, layOver, withoutSectorsOf } from "../table/grain.ts";
import { readPoint } from "./read-points.ts";
import type { Replica } from "./replica-state.ts";

/**
 * Decides whether a map record is still needed. A record last changed in generation g is read by
 * the snapshots taken after g: a live record by all of them and by the volume, a past record only
 * by those up to the generation in its key. Deleted snapshots never return, so a record without
 * readers is garbage.
 *
 * Returns a boolean or, if only clones may read the record, those clones. The record is then needed
 * if `reaches` is true for any of them.
 */
export function readersOfRecord(
  branches: Branches,
  state: ClusterState,
  { branch: mapBranch, generation, value }: TableEntry,
): boolean | readonly Reader[] {
  const branch = ownBranch(mapBranch);
  const isPast = isPastBranch(mapBranch);
  // A live record of a writable volume is always needed: it may be about to change.
  if (!isPast && branches.isWritten(state, branch)) return true;
  // Records that were waiting to be forwarded to another shard belong to no snapshot.
  if (!isPast && mapBranch !== branch) return false;
  const upTo = isPast ? generation : liveGeneration;
  if (branches.isReadDirectlyBetween(state, branch, value.generation, upTo)) return true;
  return branches.clonesBetween(state, branch, value.generation, upTo);
}

/**
 * Whether the reader sees any sector of the record. A clone's own data, or a nearer origin's,
 * shadows the record.
 */
export function reaches(
  replica: Replica,
  branches: Branches,
  state: ClusterState,
  reader: Reader,
  entry: TableEntry,
): boolean {
  const above = coverOf(replica, branches, state, reader, entry);
  return withoutSectorsOf(entry.value.extents, above).length > 0;
}

/** The record without the sectors that are shadowed for all readers. Null if none is left. */
export function readPartOf(
  replica: Replica,
  branches: Branches,
  state: ClusterState,
  entry: TableEntry,
): Grain | null {
  const { value } = entry;
  const readers = readersOfRecord(branches, state, entry);
  if (typeof readers === "boolean") return readers ? value : null;
  let unread = value.extents;
  for (const reader of readers) {
    const above = coverOf(replica, branches, state, reader, entry);
    unread = withoutSectorsOf(unread, withoutSectorsOf(unread, above));
    if (unread.length === 0) break;
  }
  const extents = withoutSectorsOf(value.extents, unread);
  return extents.length === 0 ? null : { ...value, extents };
}

/**
 * Whether a forced quorum could bring back a reader of more of the record than `read`, which is
 * what the newest state reads of it. The rest must then stay for now.
 */
export function mayBeReadAgain(replica: Replica, entry: TableEntry, read: Grain | null): boolean {
  const older = replica.effects.olderReaders();
  if (older === null || read === entry.value) return false;
  const part = readPartOf(replica, older.branches, older.state, entry);
  if (part === null) return false;
  return read === null || withoutSectorsOf(part.extents, read.extents).length > 0;
}

/** The extents that hide this origin record from a clone: its own and those of nearer origins. */
function coverOf(
  replica: Replica,
  branches: Branches,
  state: ClusterState,
  { points }: Reader,
  { branch, grain }: TableEntry,
): readonly Extent[] {
  let above: readonly Extent[] = [];
  for (const point of points) {
    if (point.branch === ownBranch(branch)) break;
    const [found] = readPoint(replica, point, grain, 1);
    if (found === undefined) continue;
    if (mayHaveOlderReaders(branches, state, point, found.value.generation)) continue;
    above = layOver(found.value.extents, above);
  }
  return above;
}

/**
 * Whether the clone's current record changed in a generation newer than this cluster state knows.
 * If so, a snapshot that this state lacks may still read the origin's data beneath the record.
 */
function mayHaveOlderReaders(
  branches: Branches,
  state: ClusterState,
  point: Point,
  changedIn: number,
): boolean {
  if (point.generation !== liveGeneration) return false;
  return changedIn > branches.generationOf(state, point.branch);
}
