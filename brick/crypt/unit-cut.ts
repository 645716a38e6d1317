import { unitSectors } from "./xts.ts";

/** A range of sectors in a grain, and its position within the chunk that stores it. */
interface Written {
  readonly firstSector: number;
  readonly sectorCount: number;
  readonly chunkSector: number;
  readonly chunkSectors: number;
}

/**
 * Whether the extent's ciphertext can be copied, without the key, into a new chunk that covers
 * `range`. An aligned 4 KiB block is encrypted as one XTS unit if it lies wholly within its chunk,
 * and otherwise sector by sector (xts.ts). So each block must be treated alike in both chunks.
 */
export function keepsUnits(
  extent: Written,
  range: { readonly firstSector: number; readonly sectorCount: number },
): boolean {
  const writtenFrom = extent.firstSector - extent.chunkSector;
  const writtenTo = writtenFrom + extent.chunkSectors;
  const rangeTo = range.firstSector + range.sectorCount;
  const end = extent.firstSector + extent.sectorCount;
  for (let at = unitOf(extent.firstSector); at < end; at += unitSectors) {
    const wasUnit = at >= writtenFrom && at + unitSectors <= writtenTo;
    const isUnit = at >= range.firstSector && at + unitSectors <= rangeTo;
    if (wasUnit !== isUnit) return false;
  }
  return true;
}

function unitOf(sector: number): number {
  return sector - (sector % unitSectors);
}
