import assert from "node:assert/strict";
import { test } from "node:test";
import { noOwner } from "../../chunk/owner.ts";
import type { Extent } from "../../map/table/grain.ts";
import { sectorsPerGrain } from "../../sizes.ts";
import { sliceCosts, slicesFor } from "./slice-plan.ts";

const sliceSectors = 8;
const chunk = Buffer.alloc(32, 1);
const piece = Buffer.alloc(32, 2);

/** A grain stored as one chunk, every `step`-th slice of which was overwritten later. */
function overwritten(step: number): Extent[] {
  const extents: Extent[] = [];
  for (let firstSector = 0; firstSector < sectorsPerGrain; ) {
    const isPiece = (firstSector / sliceSectors) % step === 0;
    const sectorCount = isPiece ? sliceSectors : (step - 1) * sliceSectors;
    extents.push({
      firstSector,
      sectorCount: Math.min(sectorCount, sectorsPerGrain - firstSector),
      key: isPiece ? piece : chunk,
      chunkSector: isPiece ? 0 : firstSector,
      chunkSectors: isPiece ? sliceSectors : sectorsPerGrain,
      owner: noOwner,
      holders: [1],
    });
    firstSector += sectorCount;
  }
  return extents;
}

test("a partly overwritten chunk is read whole if partial reads would cost as much", () => {
  const extents = overwritten(4);
  const rest = extents[1]!;
  const slices = (endSector: number) =>
    slicesFor(rest, 0, endSector, sliceCosts(extents, 0, endSector));
  assert.equal(sliceCosts(extents, 0, sectorsPerGrain), 4 * (1 + 3));
  assert.equal(slices(sectorsPerGrain), null);
  assert.deepEqual(slices(4 * sliceSectors), {
    key: chunk,
    chunkBytes: sectorsPerGrain * 512,
    first: 1,
    count: 3,
  });
});

test("a chunk is read in part only if at most half of it is needed", () => {
  const whole = {
    ...overwritten(2)[1]!,
    firstSector: 0,
    sectorCount: sectorsPerGrain,
    chunkSector: 0,
  };
  assert.equal(slicesFor(whole, 0, sectorsPerGrain / 2)?.count, 8);
  assert.equal(slicesFor(whole, 0, sectorsPerGrain / 2 + 1), null);
});
