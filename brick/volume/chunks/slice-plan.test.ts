import assert from "node:assert/strict";
import { test } from "node:test";
import { noOwner } from "../../chunk/owner.ts";
import type { Extent } from "../../map/table/grain.ts";
import { sectorsPerGrain } from "../../sizes.ts";
import { slicesFor } from "./slice-plan.ts";

function extentOf(chunkSectors: number): Extent {
  const place = { firstSector: 0, sectorCount: chunkSectors, chunkSector: 0, chunkSectors };
  return { ...place, key: Buffer.alloc(32, 1), owner: noOwner, holders: [1] };
}

test("a chunk is read in part only if at most half of it is needed", () => {
  const whole = extentOf(sectorsPerGrain);
  assert.equal(slicesFor(whole, 0, sectorsPerGrain / 2, false)?.count, 2);
  assert.equal(slicesFor(whole, 0, sectorsPerGrain / 2 + 1, false), null);
});

test("a short last slice can be read alone, but nothing beyond it", () => {
  assert.equal(slicesFor(extentOf(120), 112, 120, false)?.first, 3);
  assert.equal(slicesFor({ ...extentOf(120), chunkSector: 1 }, 112, 120, false), null);
});

test("a read in blocks takes only those that it touches, unless the chunk is coded", () => {
  const spanOf = (extent: Extent, firstSector: number, endSector: number) => {
    const { first, count, inBlocks } = slicesFor(extent, firstSector, endSector, true)!;
    return [first, count, inBlocks];
  };
  const whole = extentOf(sectorsPerGrain);
  assert.deepEqual(spanOf(whole, 40, 48), [5, 1, true]);
  assert.deepEqual(spanOf(whole, 31, 33), [3, 2, true]);
  assert.deepEqual(spanOf({ ...whole, dataFragments: 2 }, 40, 48), [1, 1, false]);
});
