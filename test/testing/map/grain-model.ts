import assert from "node:assert/strict";
import {
  type Extent,
  type Grain,
  isChunkExtent,
  type LastChange,
  replaceSectors,
} from "../../../brick/map/table/grain.ts";

/** Applies a write to a decoded grain. It is the reference that tests `overwriteRecord`. */
export function overwriteSectors(
  grain: Grain | undefined,
  lastChange: LastChange,
  extent: Extent,
): Grain {
  assert.ok(isChunkExtent(extent), "the extent of a write is malformed");
  return replaceSectors(grain, lastChange, extent.firstSector, extent.sectorCount, extent);
}
