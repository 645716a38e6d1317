import { assert } from "../../assert.ts";
import { handoffBranch, isPastBranch, pastBranch } from "../../cluster/branch-numbers.ts";
import { isReturnAwaited } from "../../cluster/cluster-state.ts";
import { sectorBytes, sectorsPerGrain } from "../../sizes.ts";
import { changesOf, type Entry } from "../messages/entry.ts";
import { hidesOrigin, type MapChange } from "../messages/group.ts";
import {
  asWhole,
  decodeGrain,
  encodeGrain,
  type Grain,
  type LastChange,
  mappedSectors,
  overlayOver,
  recordOp,
  rehint,
  rehintOverlay,
  type Unmapped,
  unmapSectors,
} from "../table/grain.ts";
import { mappedInRecord, overwriteRecord, withOp } from "../table/grain-splice.ts";
import type { GrainKey, TableKind } from "../table/map-table-keys.ts";
import type { Replica } from "./replica-state.ts";

/**
 * Applies log entries to a replica's map tables and request dedup windows. The effect depends only
 * on the entry, so a replica that is still catching up on older records can apply it too.
 */

/** The key fields of the map records that an entry changes, and their new `lastChange`. */
interface RecordTarget {
  readonly branch: number;
  readonly generation: number;
  readonly lastChange: LastChange;
  /** Absent if a host's write or unmap changes the record. */
  readonly cause?: "drop" | "move";
}

function targetOf({ branch, generation, op }: Entry): RecordTarget {
  return isPastBranch(branch)
    ? { branch, generation, lastChange: { op, generation: 0 } }
    : { branch, generation: 0, lastChange: { op, generation } };
}

/** Tells the table which records a logged write will read when it is applied. */
export function expectEntry({ table, shard, metadata }: Replica, entry: Entry): void {
  if (metadata.overlayFrom !== 0) return;
  const { branch } = entry;
  for (const { grain, key, isHandoff } of changesOf(entry)) {
    if (key === null || isHandoff) continue;
    table.expect(shard, metadata.incarnation, { branch, grain, generation: 0 });
  }
}

/** Applies a log entry to the base or overlay table, and to the request dedup windows. */
export function applyEntry(replica: Replica, entry: Entry, kind: TableKind): void {
  const { windows } = replica.metadata;
  for (const { grain, record } of entry.preserved) {
    // Save the old record for snapshots, keyed by the generation that overwrites it.
    const key = { branch: pastBranch(entry.branch), grain, generation: entry.generation };
    putWhole(replica, entry, kind, key, record);
  }
  const target = targetOf(entry);
  const changes = changesOf(entry);
  for (const change of changes) {
    const at = change.isHandoff ? { ...target, branch: handoffBranch(entry.branch) } : target;
    if (change.key === null) applyUnmap(replica, at, kind, change);
    else applyWrite(replica, at, kind, change);
  }
  switch (entry.kind) {
    case "write":
    case "reference":
    case "unmap":
    case "group":
      windows.settle(entry, changes);
      return;
    case "rehint":
      applyRehint(replica, entry, kind);
      return;
    case "fence":
      windows.fence(entry.branch, entry.epoch, entry.generation);
      return;
    case "cancel":
      windows.settle(entry, null);
      return;
    case "retire":
      windows.retire(entry.branch);
      return;
    case "drop":
      for (const { grain, generation } of entry.dropped) {
        const lastChange = { op: entry.op, generation: 0 };
        const dropped = { ...target, generation, lastChange, cause: "drop" } as const;
        unmapGrain(replica, dropped, kind, grain, wholeGrain, false);
      }
      return;
    case "rewrite":
      for (const { generation, record } of entry.rewritten) {
        const branch = generation === 0 ? entry.branch : pastBranch(entry.branch);
        putWhole(replica, entry, kind, { branch, grain: entry.grain, generation }, record);
      }
      return;
    case "preserve":
    case "noop":
      return;
  }
}

/** Replaces a whole record, unless the entry was already applied to it. */
function putWhole(
  replica: Replica,
  { op }: Entry,
  kind: TableKind,
  key: GrainKey,
  record: Buffer,
): void {
  const { table, shard } = replica;
  const incarnation = incarnationOf(replica, kind);
  const old = table.getRecord(kind, shard, incarnation, key);
  if (old !== undefined && recordOp(old) >= op) return;
  if (kind === "overlay") {
    putOverlay(replica, key, encodeGrain(asWhole({ ...decodeGrain(record)!, op })));
    return;
  }
  table.putRecord(kind, shard, incarnation, key, withOp(record, op));
  replica.changedGrains.note(key, op);
  noteMapped(replica, key.branch, mappedInRecord(record) - mappedInRecord(old));
  replica.effects.replaced(replica, { key, old, made: record, cause: "move" });
}

function applyWrite(
  replica: Replica,
  { branch, generation, lastChange }: RecordTarget,
  kind: TableKind,
  change: MapChange,
): void {
  const { grain, firstSector, sectorCount, chunkSector, chunkSectors, key, holders } = change;
  assert(key !== null);
  const { table, shard, effects } = replica;
  const { owner, keyDomain } = change;
  const extent = {
    firstSector,
    sectorCount,
    chunkSector,
    chunkSectors,
    key,
    owner,
    holders,
    keyDomain,
  };
  const incarnation = incarnationOf(replica, kind);
  const grainKey = { branch, grain, generation };
  const old = table.getRecord(kind, shard, incarnation, grainKey);
  if (old !== undefined && recordOp(old) >= lastChange.op) return;
  const made = overwriteRecord(old, lastChange, extent);
  if (kind === "overlay") {
    putOverlay(replica, grainKey, made);
    return;
  }
  table.putRecord(kind, shard, incarnation, grainKey, made);
  replica.changedGrains.note(grainKey, lastChange.op);
  effects.replaced(replica, { key: grainKey, old, made, cause: "write" });
  const more = mappedInRecord(made) - mappedInRecord(old);
  noteMapped(replica, branch, more);
  // A clone's first write to a sector may shadow origin data that nothing else reads.
  const isCovering = more > 0 && (effects.originsOf(branch)?.length ?? 0) > 0;
  if (isCovering) effects.counters.coveredBytes += more * sectorBytes;
}

function applyUnmap(
  replica: Replica,
  target: RecordTarget,
  kind: TableKind,
  change: MapChange,
): void {
  const { grain: first, grainCount } = change;
  if (grainCount === 0) {
    unmapGrain(replica, target, kind, first, change, hidesOrigin(change, first));
    return;
  }
  const { table, shard, metadata } = replica;
  const mapped = new Set<number>();
  if (kind === "base") {
    const found = table.lookup(shard, metadata.incarnation, target.branch, first, grainCount);
    for (const { grain } of found) mapped.add(grain);
  }
  for (let grain = first; grain < first + grainCount; grain += 1) {
    const isHiding = hidesOrigin(change, grain);
    if (kind === "base" && !isHiding && !mapped.has(grain)) continue;
    unmapGrain(replica, target, kind, grain, wholeGrain, isHiding);
  }
}

const wholeGrain = { firstSector: 0, sectorCount: sectorsPerGrain };

function unmapGrain(
  replica: Replica,
  target: RecordTarget,
  kind: TableKind,
  grain: number,
  { firstSector, sectorCount }: Pick<MapChange, "firstSector" | "sectorCount">,
  isHiding: boolean,
): void {
  const as: Unmapped = isHiding ? "nothing" : kind === "overlay" ? "zeros" : "gap";
  updateGrain(replica, target, kind, grain, (old) => {
    if (old === undefined && as === "gap") return null;
    if (old === undefined && isHiding) {
      replica.effects.counters.coveredBytes += sectorCount * sectorBytes;
    }
    return unmapSectors(old, target.lastChange, firstSector, sectorCount, as);
  });
}

function applyRehint(replica: Replica, { op, branch, hints }: Entry, kind: TableKind): void {
  const lastChange = { op, generation: 0 };
  // An entry changes a record only once, so the hints for one record are applied together.
  for (const same of Map.groupBy(hints, (hint) => `${hint.grain}/${hint.generation}`).values()) {
    const { grain, generation } = same[0]!;
    updateGrain(replica, { branch, generation, lastChange, cause: "move" }, kind, grain, (found) =>
      same.reduce((old, { key, owner, holders }) => {
        const chunk = { key, owner, holders };
        return kind === "overlay" ? rehintOverlay(old, op, chunk) : old && rehint(old, op, chunk);
      }, found),
    );
  }
}

/** Updates one grain's record, unless the entry was already applied to it. */
function updateGrain(
  replica: Replica,
  { branch, generation, lastChange, cause }: RecordTarget,
  kind: TableKind,
  grain: number,
  make: (old: Grain | undefined) => Grain | null | undefined,
): void {
  const { table, shard } = replica;
  const key: GrainKey = { branch, grain, generation };
  const incarnation = incarnationOf(replica, kind);
  const old = table.get(kind, shard, incarnation, key);
  if (old !== undefined && old.op >= lastChange.op) return;
  const made = make(old);
  if (made === null || made === undefined) return;
  if (kind === "overlay") {
    putOverlay(replica, key, encodeGrain(made));
    return;
  }
  const before = table.getRecord(kind, shard, incarnation, key);
  putBase(replica, key, made, old);
  const after = table.getRecord(kind, shard, incarnation, key) ?? encodeGrain(made);
  replica.effects.replaced(replica, { key, old: before, made: after, cause: cause ?? "unmap" });
}

function incarnationOf({ metadata }: Replica, kind: TableKind): number {
  return kind === "base" ? metadata.incarnation : metadata.overlayIncarnation;
}

/** Puts a record into the overlay. A running merge gets it too, as it may have passed the key. */
function putOverlay(replica: Replica, key: GrainKey, record: Buffer): void {
  const { table, shard, metadata, role } = replica;
  table.putRecord("overlay", shard, metadata.overlayIncarnation, key, record);
  const isMerging = role.is === "backup" && role.mergedTo !== null;
  if (isMerging) mergeRecord(replica, key, decodeGrain(record)!);
}

/**
 * Puts a record into the base table and returns the change in mapped sectors. While the shard waits
 * for a brick to return, an empty record stays as a tombstone, so that the brick learns of the
 * unmap when it catches up.
 */
export function putBase(
  replica: Replica,
  key: GrainKey,
  grain: Grain,
  old: Grain | undefined,
): number {
  const { table, shard, metadata } = replica;
  const more = mappedSectors(grain) - mappedSectors(old);
  noteMapped(replica, key.branch, more);
  const { view } = replica;
  const keep = grain.extents.length > 0 || view === null || isReturnAwaited(view);
  table.put("base", shard, metadata.incarnation, key, keep ? grain : null);
  replica.changedGrains.note(key, grain.op);
  return more;
}

function noteMapped({ mapped }: Replica, branch: number, moreSectors: number): void {
  if (moreSectors === 0) return;
  const sectors = (mapped.get(branch) ?? 0) + moreSectors;
  if (sectors === 0) mapped.delete(branch);
  else mapped.set(branch, sectors);
}

/** How many overlay records are merged into the base table in one step. */
const mergeStepGrains = 512;

/**
 * Merges the next batch of overlay records into the base table. Returns the cursor for the next
 * call, or null after the last. The overlay stays whole: if the merge is interrupted, a recovery
 * may lay it over another brick's base table. `source` is the replica that has the overlay.
 */
export function mergeOverlay(
  replica: Replica,
  incarnation: number,
  after: GrainKey | null,
  source = replica,
): GrainKey | null {
  const { table, shard } = source;
  const { entries, next } = table.scan("overlay", shard, incarnation, after, mergeStepGrains);
  for (const { branch, grain, generation, value } of entries) {
    mergeRecord(replica, { branch, grain, generation }, value);
  }
  return next;
}

/** Merges one overlay record into the base, unless the base record is at least as new. */
export function mergeRecord(replica: Replica, key: GrainKey, overlay: Grain): void {
  const base = replica.table.get("base", replica.shard, replica.metadata.incarnation, key);
  if (base !== undefined && base.op >= overlay.op) return;
  putBase(replica, key, overlayOver(base, overlay), base);
}
