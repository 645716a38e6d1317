import type { VolumeRecord } from "../../cluster/cluster-state.ts";
import type { MapLookupReply } from "../../map/messages/map-messages.ts";
import type { Extent } from "../../map/table/grain.ts";

/**
 * The data of a backup that are not in the cluster yet, as the gateway of their volume sees them.
 *
 * A change needs none of them. A read asks the map first, and waits for the backup only if the map
 * leaves a gap.
 */
export interface Restoring {
  /** Whether the map knows everything about the grain. Ask before the map is asked. */
  isHere(grain: number): boolean;
  /**
   * Calls back once the backup's data of the grain are here, or the restore has ended. They come
   * before others, as long as they are wanted.
   */
  bring(grain: number, isWanted: () => boolean, done: () => void): void;
  onState(record: VolumeRecord): void;
  end(): void;
}

/** Sectors of a grain. */
interface GrainPart {
  readonly grain: number;
  readonly firstSector: number;
  readonly endSector: number;
}

/** Whether some of the sectors are in none of the extents, which are in order. */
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

/** Whether a backup shows in some of the sectors: they were neither written nor unmapped. */
export function showsBackup({ grains, unmapped = [] }: MapLookupReply, part: GrainPart): boolean {
  const { grain } = part;
  const changed = [...(grains.get(grain) ?? []), ...unmapped.filter((one) => one.grain === grain)];
  return hasGap(
    part,
    changed.sort((a, b) => a.firstSector - b.firstSector),
  );
}
