import { pastBranch } from "../../cluster/branch-numbers.ts";
import type { Point } from "../../cluster/cluster-state.ts";
import { flatteningOf, mergedPoint } from "../../cluster/flattening.ts";
import type { Entry } from "../messages/entry.ts";
import {
  type PreservedRecord,
  preservedBytesMax,
  preservedBytesOf,
} from "../messages/entry-tail.ts";
import type { MapChange } from "../messages/group.ts";
import { recordGeneration, recordHeaderBytes } from "../table/grain.ts";
import { findPendingChange, isOwnChange } from "./pending-changes.ts";
import { readPoint, readThrough } from "./read-points.ts";
import type { Primary, Replica } from "./replica-state.ts";
import { firstGeneration } from "./windows.ts";

/**
 * The copy-on-write rules that keep snapshots and clone origins immutable
 * (docs/internals/snapshots.md). Only the primary evaluates them. It puts the result
 * into the entry, which every replica then applies.
 */

/** A change's snapshot generation, and the old records that it must first save for snapshots. */
export interface ChangeTerms {
  readonly generation: number;
  readonly preserved: readonly PreservedRecord[];
  /** The records to preserve do not fit into one entry, so this first batch must commit alone. */
  readonly isPartial: boolean;
}

/** The change has to wait until this entry in flight has committed. */
interface Wait {
  readonly entry: Entry;
}

export type ChangedGrains = Pick<MapChange, "grain" | "grainCount" | "isHandoff">;

/**
 * Works out the generation for a change of these grains, and which records it must preserve.
 *
 * Changes wait while a fence starts a new generation. So every change, even of several grains, is
 * entirely before or entirely after the snapshot, and the table holds exactly the snapshot's
 * content when the new generation starts.
 */
export function termsOf(
  replica: Replica,
  role: Primary,
  branch: number,
  changes: readonly ChangedGrains[],
): ChangeTerms | Wait {
  const generation = replica.metadata.windows.get(branch)?.generation ?? firstGeneration;
  const fencing = role.fencing.get(branch);
  if (fencing !== undefined && fencing.generation > generation) return { entry: fencing.last };
  const preserved: PreservedRecord[] = [];
  // The volume has had no snapshot yet, so there is nothing to preserve.
  if (generation === firstGeneration) return { generation, preserved, isPartial: false };
  let bytes = 0;
  for (const found of recordsIn(replica, branch, changes)) {
    if (!isToPreserve(replica, role, branch, generation, found)) continue;
    // Wait if GC or a rewrite is changing the record: its old chunks may be deleted soon.
    const key = { branch, grain: found.grain, generation: 0 };
    const entry = role.ownChanges > 0 && findPendingChange(replica, key, isOwnChange);
    if (entry) return { entry };
    bytes += preservedBytesOf(found);
    if (bytes > preservedBytesMax) return { generation, preserved, isPartial: true };
    preserved.push(found);
  }
  return { generation, preserved, isPartial: false };
}

/** The live records that the changes touch, except those forwarded to another shard. */
function* recordsIn(
  { table, shard, metadata }: Replica,
  branch: number,
  changes: readonly ChangedGrains[],
): IterableIterator<PreservedRecord> {
  const { incarnation } = metadata;
  for (const { grain, grainCount, isHandoff } of changes) {
    if (isHandoff === true) continue;
    if (grainCount > 0) {
      const found = table.lookup(shard, incarnation, branch, grain, grainCount);
      for (const { grain, bytes } of found) yield { grain, record: bytes };
      continue;
    }
    const record = table.getRecord("base", shard, incarnation, { branch, grain, generation: 0 });
    if (record !== undefined) yield { grain, record };
  }
}

/** Whether a snapshot or clone reads this record, and it has not been preserved yet. */
function isToPreserve(
  { effects, table, shard, metadata }: Replica,
  role: Primary,
  branch: number,
  generation: number,
  { grain, record }: PreservedRecord,
): boolean {
  const changedIn = recordGeneration(record);
  if (changedIn >= generation || isEmpty(record)) return false;
  if (role.preserving.get(branch)?.has(grain) === true) return false;
  if (!effects.isReadBetween(branch, changedIn, generation)) return false;
  // An earlier change may have preserved the record and then been abandoned.
  const key = { branch: pastBranch(branch), grain, generation };
  const past = table.getRecord("base", shard, metadata.incarnation, key);
  return past === undefined || isEmpty(past);
}

function isEmpty(record: Buffer): boolean {
  return record.length === recordHeaderBytes;
}

/**
 * Returns a bitmap (`MapChange.hidden`) of the unmapped grains in which a clone's origin has a
 * record, or null if there are none. These must be masked, or the origin's data would show through
 * the unmap. The same applies to grains that are still to be restored from a backup.
 *
 * An origin's own mask (`nothingKey`) counts too. Garbage collection may be dropping it right now
 * because the clone's own data shadows it, and a more distant origin would then show through.
 */
export function hiddenGrains(
  replica: Replica,
  branch: number,
  origins: readonly Point[],
  { grain: first, grainCount }: ChangedGrains,
): Buffer | null {
  if (origins.length === 0) return null;
  const count = Math.max(1, grainCount);
  const hidden = Buffer.alloc(Math.ceil(count / 8));
  const hide = (grain: number) => {
    const at = grain - first;
    hidden[at >>> 3]! |= 0x80 >>> (at & 7);
  };
  for (const grain of readThrough(replica, origins, first, count).keys()) hide(grain);
  // A merged branch that will become an origin may have a record whose source is dropped by now.
  const flattening = flatteningOf(replica.effects.flattenings(), origins);
  const merged = flattening ? readPoint(replica, mergedPoint(flattening), first, count) : [];
  for (const { grain } of merged) hide(grain);
  const { firstGrain, endGrain } = replica.effects.unrestoredIn(branch);
  const end = Math.min(first + count, endGrain);
  for (let grain = Math.max(first, firstGrain); grain < end; grain += 1) hide(grain);
  return hidden.some((bits) => bits !== 0) ? hidden : null;
}
