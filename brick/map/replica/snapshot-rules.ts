import { pastBranch } from "../../cluster/branch-numbers.ts";
import type { Point } from "../../cluster/cluster-state.ts";
import type { Entry } from "../messages/entry.ts";
import {
  type PreservedRecord,
  preservedBytesMax,
  preservedBytesOf,
} from "../messages/entry-tail.ts";
import type { MapChange } from "../messages/group.ts";
import { recordGeneration, recordHeaderBytes } from "../table/grain.ts";
import { findPendingChange, isOwnChange } from "./pending-changes.ts";
import { readThrough } from "./read-points.ts";
import type { Primary, Replica } from "./replica-state.ts";
import { firstGeneration } from "./windows.ts";

/**
 * What a change has to respect so that snapshots and clones never change (docs/replication.md,
 * "Snapshots"). Only the primary looks at this. What it finds is in the entry, and every replica
 * goes by that.
 */

/** The generation in which a change lands, and the records that it sets aside before. */
export interface ChangeTerms {
  readonly generation: number;
  readonly preserved: readonly PreservedRecord[];
  /** There are more to set aside than one entry has space for. These have to land first. */
  readonly isPartial: boolean;
}

/** The change has to wait until this entry in flight has committed. */
interface Wait {
  readonly entry: Entry;
}

export type ChangedGrains = Pick<MapChange, "grain" | "grainCount" | "isHandoff">;

/**
 * The terms for a change of these grains.
 *
 * While a fence begins a new generation, the branch takes no changes. So every change, even one of
 * several grains, lies wholly before the cut or wholly behind it, and the table says exactly what
 * the new generation begins with.
 */
export function termsOf(
  replica: Replica,
  role: Primary,
  branch: number,
  changes: readonly ChangedGrains[],
): ChangeTerms | Wait {
  const generation = replica.facts.windows.get(branch)?.generation ?? firstGeneration;
  const fencing = role.fencing.get(branch);
  if (fencing !== undefined && fencing.generation > generation) return { entry: fencing.last };
  const preserved: PreservedRecord[] = [];
  // Nothing is older than the first generation.
  if (generation === firstGeneration) return { generation, preserved, isPartial: false };
  let bytes = 0;
  for (const found of recordsIn(replica, branch, changes)) {
    if (!isToPreserve(replica, role, branch, generation, found)) continue;
    // A rehint or a rewrite of the record is under way: its old chunks may be swept soon.
    const key = { branch, grain: found.grain, generation: 0 };
    const entry = role.ownChanges > 0 && findPendingChange(replica, key, isOwnChange);
    if (entry) return { entry };
    bytes += preservedBytesOf(found);
    if (bytes > preservedBytesMax) return { generation, preserved, isPartial: true };
    preserved.push(found);
  }
  return { generation, preserved, isPartial: false };
}

/** The present records that the changes meet, handoffs left out: they belong to no snapshot. */
function* recordsIn(
  { table, shard, facts }: Replica,
  branch: number,
  changes: readonly ChangedGrains[],
): IterableIterator<PreservedRecord> {
  const { incarnation } = facts;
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

/** Whether somebody reads the grain as it was before this generation, and it is not set aside. */
function isToPreserve(
  { effects, table, shard, facts }: Replica,
  role: Primary,
  branch: number,
  generation: number,
  { grain, record }: PreservedRecord,
): boolean {
  const changedIn = recordGeneration(record);
  if (changedIn >= generation || isEmpty(record)) return false;
  if (role.preserving.get(branch)?.has(grain) === true) return false;
  if (!effects.isReadBetween(branch, changedIn, generation)) return false;
  // An earlier change may have been given up after its records were set aside.
  const key = { branch: pastBranch(branch), grain, generation };
  const past = table.getRecord("base", shard, facts.incarnation, key);
  return past === undefined || isEmpty(past);
}

/** A record without extents says nothing. */
function isEmpty(record: Buffer): boolean {
  return record.length === recordHeaderBytes;
}

/**
 * The grains of an unmap of which one of a clone's origins has a record, as in a MapChange; null:
 * there are none. The clone would show the origin's data again if they were not hidden. So it would
 * those that a backup still has, once they are restored.
 *
 * A record that says "nothing" counts, too. Garbage collection may be dropping it right now,
 * because the clone's own data cover it, and a farther origin would then show through the gap.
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
  const { firstGrain, endGrain } = replica.effects.unrestoredIn(branch);
  const end = Math.min(first + count, endGrain);
  for (let grain = Math.max(first, firstGrain); grain < end; grain += 1) hide(grain);
  return hidden.some((bits) => bits !== 0) ? hidden : null;
}
