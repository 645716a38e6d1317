import type { VolumeRecord } from "../../cluster/cluster-state.ts";
import type { MapLookupReply } from "../../map/messages/map-messages.ts";
import type { Extent } from "../../map/table/grain.ts";

/**
 * The gateway's view of a volume that is in use while it is being restored from a backup. Writes
 * never wait for the backup. A read waits only if the map has no record for some of its sectors.
 */
export interface Restoring {
  /**
   * Whether the grain has been restored. Call this before looking the grain up, not after. A
   * restore may forget a grain, so do not ask again after `bring`.
   */
  isHere(grain: number): boolean;
  /**
   * Fetches the grain with priority for as long as `isWanted` holds. Calls back once the grain is
   * restored or the restore has ended.
   */
  bring(grain: number, isWanted: () => boolean, done: () => void): void;
  onState(record: VolumeRecord): void;
  end(): void;
}

/** A range of sectors within one grain. */
interface GrainPart {
  readonly grain: number;
  readonly firstSector: number;
  readonly endSector: number;
}

/** Whether the extents, which must be sorted, leave any of these sectors uncovered. */
export function hasGap(
  { firstSector, endSector }: Omit<GrainPart, "grain">,
  extents: readonly Pick<Extent, "firstSector" | "sectorCount">[],
): boolean {
  let sector = firstSector;
  for (const extent of extents) {
    if (extent.firstSector > sector) break;
    sector = Math.max(sector, extent.firstSector + extent.sectorCount);
  }
  return sector < endSector;
}

/** Whether any of the sectors was neither written nor unmapped, and so comes from the backup. */
export function showsBackup({ grains, unmapped = [] }: MapLookupReply, part: GrainPart): boolean {
  const { grain } = part;
  const changed = [
    ...(grains.get(grain) ?? []),
    ...unmapped.filter((range) => range.grain === grain),
  ];
  return hasGap(
    part,
    changed.sort((a, b) => a.firstSector - b.firstSector),
  );
}
