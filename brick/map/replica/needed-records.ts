import { isPastBranch, ownBranch } from "../../cluster/branch-numbers.ts";
import {
  type Branches,
  liveGeneration,
  type PinnedCopy,
  type Reader,
} from "../../cluster/branches.ts";
import type { ClusterState, Point } from "../../cluster/cluster-state.ts";
import type { TableEntry } from "../table/cached-records.ts";
import { type Extent, type Grain, layOver, withoutSectorsOf } from "../table/grain.ts";
import { readPoint } from "./read-points.ts";
import type { Replica } from "./replica-state.ts";

/**
 * Who still reads a record? One whose content was last changed in generation g is what the points
 * above g read: a present record all of them and the volume, a past record those up to its own
 * generation. Points never come back, so a record that nobody reads is garbage.
 *
 * Returns whether it is needed or, if only clones may read it, these: it is needed if `reaches` is
 * true for one of them.
 */
export function readersOfRecord(
  branches: Branches,
  state: ClusterState,
  { branch: mapBranch, generation, value }: TableEntry,
): boolean | readonly Reader[] {
  const branch = ownBranch(mapBranch);
  const isPast = isPastBranch(mapBranch);
  // A present record may be about to change.
  if (!isPast && branches.isWritten(state, branch)) return true;
  // What was to be handed off to another shard belongs to no snapshot.
  if (!isPast && mapBranch !== branch) return false;
  const upTo = isPast ? generation : liveGeneration;
  if (branches.isReadDirectlyBetween(state, branch, value.generation, upTo)) return true;
  return branches.clonesBetween(state, branch, value.generation, upTo);
}

/** The pinned copies to which the record belongs. */
export function pinsOfRecord(
  branches: Branches,
  state: ClusterState,
  { branch, generation, value }: Omit<TableEntry, "bytes">,
): PinnedCopy[] {
  const upTo = isPastBranch(branch) ? generation : liveGeneration;
  return branches.pinsBetween(state, ownBranch(branch), value.generation, upTo);
}

/**
 * Whether the reader sees a sector of the record. A clone does not where it has data of its own, or
 * a nearer origin has.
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

/** The record without the sectors that all its readers have covered; null: nobody reads it. */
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

/** What the reader finds in the record's grain before it looks into the record's branch. */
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
 * Whether a snapshot that this state does not know yet may look past the clone's present record:
 * the record was changed in a generation that the state does not know either.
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
