import { pastBranch } from "../../cluster/branch-numbers.ts";
import { liveGeneration } from "../../cluster/branches.ts";
import type { Point } from "../../cluster/cluster-state.ts";
import { sectorsPerGrain } from "../../sizes.ts";
import type { UnmappedSectors } from "../messages/map-messages.ts";
import { type Extent, hasChunk, layOver } from "../table/grain.ts";
import type { FoundRecord } from "../table/map-table.ts";
import type { Replica } from "./replica-state.ts";

/** Reads the address map at a "point" of a volume's history: a snapshot, or the live volume. */

/** Extents by grain, in grain order, read from a complete replica's base table. */
export type GrainExtents = Map<number, readonly Extent[]>;

/**
 * Reads grains through layers (`points`), topmost first. A clone reads its own data and, where it
 * was never written, the data of the snapshots that it was cloned from.
 */
export function readThrough(
  replica: Replica,
  points: readonly Point[],
  firstGrain: number,
  count: number,
): GrainExtents {
  const found = layersOf(replica, points, firstGrain, count);
  const ordered = [...found].sort(([a], [b]) => a - b);
  // Extents without a chunk only served to hide a clone's origin data, so drop them now.
  return new Map(ordered.map(([grain, extents]) => [grain, extents.filter(hasChunk)]));
}

/** The sectors, in order, that were explicitly unmapped (`nothingKey`) in these layers. */
export function unmappedAt(
  replica: Replica,
  points: readonly Point[],
  firstGrain: number,
  count: number,
): UnmappedSectors[] {
  const found = [...layersOf(replica, points, firstGrain, count)].sort(([a], [b]) => a - b);
  return found.flatMap(([grain, extents]) =>
    extents
      .filter((extent) => !hasChunk(extent))
      .map(({ firstSector, sectorCount }) => ({ grain, firstSector, sectorCount })),
  );
}

function layersOf(
  replica: Replica,
  points: readonly Point[],
  firstGrain: number,
  count: number,
): GrainExtents {
  const found: GrainExtents = new Map();
  for (const point of points) {
    for (const { grain, value } of readPoint(replica, point, firstGrain, count)) {
      found.set(grain, layOver(value.extents, found.get(grain) ?? []));
    }
    if (found.size === count && [...found.values()].every(isWhole)) break;
  }
  return found;
}

export function isWhole(extents: readonly Extent[]): boolean {
  let sectors = 0;
  for (const { sectorCount } of extents) sectors += sectorCount;
  return sectors === sectorsPerGrain;
}

/**
 * Reads one layer's records (without clone origins) as of a snapshot generation, unordered. The
 * live record applies if its content is older than that generation. Otherwise the first record
 * preserved in or after that generation applies, if its content is older. If neither does, the
 * grain was unmapped. Records without extents are ignored.
 */
export function readPoint(
  { table, shard, metadata }: Replica,
  { branch, generation }: Point,
  firstGrain: number,
  count: number,
): FoundRecord[] {
  const { incarnation } = metadata;
  const present = table.lookup(shard, incarnation, branch, firstGrain, count);
  if (generation === liveGeneration) return present;
  const isOlder = ({ value }: FoundRecord) =>
    value.extents.length > 0 && value.generation < generation;
  const found = present.filter(isOlder);
  const known = new Set(found.map(({ grain }) => grain));
  if (known.size === count) return found;
  const past = table.lookupPast(
    shard,
    incarnation,
    pastBranch(branch),
    firstGrain,
    count,
    generation,
  );
  found.push(...past.filter((entry) => !known.has(entry.grain) && isOlder(entry)));
  return found;
}
