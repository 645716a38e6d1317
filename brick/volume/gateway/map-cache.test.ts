import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { noOwner } from "../../chunk/owner.ts";
import type { Extent } from "../../map/table/grain.ts";
import { sectorsPerGrain } from "../../sizes.ts";
import { MapCache, type MapFill } from "./map-cache.ts";

/** A model of the map: for each sector, the write's number and the sector within its chunk. */
class Model {
  readonly #sectors = new Map<number, { write: number; chunkSector: number }[]>();

  of(grain: number): ({ write: number; chunkSector: number } | undefined)[] {
    let sectors = this.#sectors.get(grain);
    if (sectors === undefined) {
      sectors = [];
      this.#sectors.set(grain, sectors);
    }
    return sectors;
  }

  write(grain: number, first: number, count: number, write: number | null): void {
    const sectors = this.of(grain);
    for (let index = 0; index < count; index += 1) {
      if (write === null) delete sectors[first + index];
      else sectors[first + index] = { write, chunkSector: index };
    }
  }

  extents(grain: number): Extent[] {
    const extents: Extent[] = [];
    const sectors = this.of(grain);
    for (let at = 0; at < sectorsPerGrain; at += 1) {
      const here = sectors[at];
      if (here === undefined) continue;
      const last = extents.at(-1);
      const continues =
        last !== undefined &&
        last.firstSector + last.sectorCount === at &&
        last.key.readUInt32BE(0) === here.write &&
        last.chunkSector + last.sectorCount === here.chunkSector;
      if (continues) extents[extents.length - 1] = longer(last);
      else extents.push(extentOf(at, 1, here.write, here.chunkSector));
    }
    return extents;
  }
}

function extentOf(first: number, count: number, write: number, chunkSector = 0): Extent {
  const key = Buffer.alloc(32);
  key.writeUInt32BE(write, 0);
  const holders = [1 + (write % 3), 4];
  return {
    firstSector: first,
    sectorCount: count,
    chunkSector,
    chunkSectors: 128,
    key,
    owner: noOwner,
    holders,
  };
}

function longer(extent: Extent): Extent {
  return { ...extent, sectorCount: extent.sectorCount + 1 };
}

const grain = fc.nat(4).map((number) => number * 2 ** 33 + number);
const range = fc
  .tuple(fc.integer({ min: 0, max: 127 }), fc.integer({ min: 1, max: 128 }))
  .map(([first, count]) => ({ first, count: Math.min(count, 128 - first) }));

const step = fc.oneof(
  fc.record({ type: fc.constant("write" as const), grain, range, unmap: fc.boolean() }),
  fc.record({ type: fc.constant("fill" as const), grain, many: fc.boolean() }),
  fc.record({ type: fc.constant("answer" as const) }),
  fc.record({ type: fc.constant("endFill" as const) }),
  fc.record({ type: fc.constant("forget" as const), grain }),
  fc.record({ type: fc.constant("unmapRun" as const), grain }),
  fc.record({ type: fc.constant("clear" as const) }),
);

test("the cache matches the map for any order of commits and look-up replies", async () => {
  await fc.assert(
    fc.property(
      fc.array(step, { maxLength: 150, size: "max" }),
      fc.integer({ min: 1, max: 6 }),
      (steps, grainsMax) => {
        const cache = new MapCache({ grainsMax, cellsMax: 300 });
        const model = new Model();
        const fills: { fill: MapFill; answer: Extent[] | null }[] = [];
        let writes = 0;
        for (const action of steps) {
          writes += 1;
          if (action.type === "write") {
            const { first, count } = action.range;
            const write = action.unmap ? null : writes;
            model.write(action.grain, first, count, write);
            const extent = write === null ? null : extentOf(first, count, write);
            cache.commit(action.grain, first, count, extent);
          } else if (action.type === "unmapRun") {
            model.write(action.grain, 0, 128, null);
            cache.commitUnmapRun(action.grain, 1);
          } else if (action.type === "fill") {
            const count = action.many ? 1000 : 1;
            fills.push({ fill: cache.beginFill(action.grain, count), answer: null });
          } else if (action.type === "answer") {
            // The primary answers now; the reply arrives later, perhaps after commits.
            const asked = fills.find(({ answer }) => answer === null);
            if (asked) asked.answer = model.extents(asked.fill.firstGrain);
          } else if (action.type === "endFill") {
            const asked = fills.shift();
            if (asked === undefined) continue;
            const { fill, answer } = asked;
            if (answer?.length === 0 && fill.grainCount > 1)
              cache.endEmptyFill(fill, fill.grainCount);
            else cache.endFill(fill, answer && (() => answer), 1);
          } else if (action.type === "forget") cache.forget(action.grain);
          else cache.clear();
          assert.ok(cache.grainCount <= grainsMax);
          for (let number = 0; number <= 4; number += 1) {
            checkGrain(cache, model, number * 2 ** 33 + number);
          }
        }
      },
    ),
    { numRuns: 150 },
  );
});

function checkGrain(cache: MapCache, model: Model, number: number): void {
  const found = cache.lookup(number, 0, sectorsPerGrain);
  if (found === undefined) return;
  const sectors = model.of(number);
  let at = 0;
  for (const { firstSector, sectorCount, key, chunkSector, holders } of found) {
    assert.ok(firstSector >= at && sectorCount > 0);
    for (; at < firstSector; at += 1) assert.equal(sectors[at], undefined);
    for (; at < firstSector + sectorCount; at += 1) {
      const write = key.readUInt32BE(0);
      assert.deepEqual(sectors[at], { write, chunkSector: chunkSector + at - firstSector });
      assert.deepEqual(holders, [1 + (write % 3), 4]);
    }
  }
  for (; at < sectorsPerGrain; at += 1) assert.equal(sectors[at], undefined);
}

test("a range known to be empty stays known until it is written", () => {
  const cache = new MapCache({ grainsMax: 4, cellsMax: 300 });
  const overtaken = cache.beginFill(100, 900);
  cache.endEmptyFill(cache.beginFill(100, 950), 900);
  assert.deepEqual(cache.lookup(999, 0, 128), []);
  assert.equal(cache.lookup(1000, 0, 128), undefined);
  cache.commit(200, 0, 8, null);
  assert.equal(cache.emptyUntil(100), 1000);
  cache.commit(200, 0, 8, extentOf(0, 8, 1));
  cache.endEmptyFill(overtaken, 900);
  assert.equal(cache.emptyUntil(100), 200);
  assert.equal(cache.lookup(200, 0, 128), undefined);
  cache.commitUnmapRun(200, 10_000);
  assert.equal(cache.emptyUntil(100), 10_200);
});

test("the cache keeps an extent's code, codec and missing holders when a write splits it", () => {
  const cache = new MapCache({ grainsMax: 4, cellsMax: 256 });
  const form = { dataFragments: 4, compressedSectors: 1, holders: [3, 0, 5] } as const;
  cache.commit(0, 0, 128, { ...extentOf(0, 128, 1), ...form });
  cache.commit(0, 8, 8, extentOf(8, 8, 2));
  const rest = { ...extentOf(0, 128, 1), ...form, firstSector: 16, sectorCount: 112 };
  assert.deepEqual(cache.lookup(0, 8, 128), [extentOf(8, 8, 2), { ...rest, chunkSector: 16 }]);
});

test("a cache look-up returns only the extents that overlap the range", () => {
  const cache = new MapCache({ grainsMax: 4, cellsMax: 300 });
  const extents = [extentOf(0, 8, 1), extentOf(8, 8, 2), extentOf(32, 8, 3)];
  cache.endFill(cache.beginFill(7, 1), () => extents);
  const keysIn = (first: number, end: number) =>
    cache.lookup(7, first, end)!.map((extent) => extent.key.readUInt32BE(0));
  assert.deepEqual(keysIn(8, 9), [2]);
  assert.deepEqual(keysIn(7, 33), [1, 2, 3]);
  assert.deepEqual(keysIn(16, 32), []);
  assert.equal(cache.lookup(8, 0, 128), undefined);
});

test("evicting or removing a grain frees the cache memory of its extents", () => {
  const cache = new MapCache({ grainsMax: 1000, cellsMax: 512 });
  for (let number = 0; number < 5000; number += 1) {
    const extents = Array.from({ length: 1 + (number % 16) }, (_, at) => extentOf(at, 1, number));
    cache.endFill(cache.beginFill(number, 1), () => extents);
    assert.ok(cache.cellCount <= 512);
    assert.equal(cache.lookup(number, 0, 128)!.length, extents.length);
  }
  for (let number = 0; number < 5000; number += 1) cache.forget(number);
  assert.equal(cache.cellCount, 0);
  assert.equal(cache.grainCount, 0);
});
