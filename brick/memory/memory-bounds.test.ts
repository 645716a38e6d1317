import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryKv } from "../backup/testing/memory-kv.ts";
import { noOwner } from "../chunk/owner.ts";
import type { SegmentTable } from "../log/segment-table.ts";
import type { Kv } from "../platform/platform.ts";
import { MiB } from "../sizes.ts";
import { ChunkIndex, keyName } from "../store/index/chunk-index.ts";
import { encodeChunkEntry } from "../store/index/store-keys.ts";
import { MapCache } from "../volume/gateway/map-cache.ts";
import { locationSlotBytes, memoryParts } from "./memory-budget.ts";

/** The memory limits under test. Each test fills a cache as a terabyte of data would. */

const parts = memoryParts(320 * MiB);

function keyOf(number: number): Buffer {
  const key = Buffer.alloc(32);
  // Varies the bytes that the location cache uses.
  for (let word = 0; word < 8; word += 1) {
    key.writeUInt32BE(Math.imul(number + 1, 0x9e3779b1 + 2 * word) >>> 0, 4 * word);
  }
  return key;
}

/** A fake key-value store that has every chunk. */
function endlessKv(): Kv {
  const entry = {
    segment: 1,
    epoch: 1,
    offsetBytes: 4096,
    lengthBytes: 4096,
    damaged: false,
    owner: noOwner,
    gcEpoch: 0,
  };
  const value = encodeChunkEntry(entry);
  return { ...memoryKv(), get: () => value };
}

test("the chunk index of a 512 GiB brick stays within its memory budget", () => {
  const segments = { byNumber: new Map([[1, { epoch: 1 }]]) } as unknown as SegmentTable;
  // One brick's share of 1 TiB in 4 KiB chunks. Only the first 200,000 index entries are loaded.
  const totals = { count: 2 ** 27, bytes: 2 ** 39 };
  const loaded = 200_000;
  const index = new ChunkIndex(endlessKv(), segments, totals, parts);
  for (let number = 0; number < loaded; number += 1) {
    const key = keyOf(number);
    assert.ok(index.find(key, keyName(key)) !== null, "a key that is there is never denied");
  }
  const cacheBytes = parts.locationCacheSlots * locationSlotBytes;
  assert.equal(index.memoryBytes, cacheBytes);
  assert.equal(index.dirtyCount, 0);
});

test("an overfull map cache stays within its limit", () => {
  const { mapCacheGrainsMax: grainsMax, mapCacheCellsMax: cellsMax } = parts;
  const cache = new MapCache({ grainsMax, cellsMax });
  const extent = { chunkSector: 0, chunkSectors: 8, holders: [1, 2] };
  for (let grain = 0; grain < 3 * grainsMax; grain += 1) {
    const fill = cache.beginFill(grain, 1);
    const key = keyOf(grain);
    cache.endFill(
      fill,
      () => [{ firstSector: 0, sectorCount: 8, key, owner: noOwner, ...extent }],
      1,
    );
  }
  assert.ok(cache.grainCount <= grainsMax && cache.cellCount <= cellsMax);
  assert.ok(cache.grainCount > grainsMax / 2);
});
