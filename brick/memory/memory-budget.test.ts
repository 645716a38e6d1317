import assert from "node:assert/strict";
import { test } from "node:test";
import { GiB, MiB, TiB } from "../sizes.ts";
import {
  heapGrowthPercent,
  locationSlotBytes,
  type MemoryParts,
  memoryBaseBytes,
  memoryBytesDefault,
  memoryBytesMin,
  memoryBytesOn,
  memoryParts,
  memoryRuntime,
} from "./memory-budget.ts";

/** Memory of all full caches, with one volume attached. */
function fullBytes(parts: MemoryParts): number {
  const mapCache = parts.mapCacheGrainsMax * 26 + parts.mapCacheCellsMax * 64;
  return (
    parts.kvCacheBytes +
    parts.kvMemtableBytes +
    parts.chunkCacheBytes +
    parts.outboardCacheBytes +
    parts.readAheadBytes +
    mapCache +
    parts.mapTableBytes +
    parts.locationCacheSlots * locationSlotBytes +
    parts.markBytes
  );
}

test("with any budget, full caches leave memory for requests in flight", () => {
  for (const bytes of [memoryBytesMin, 400 * MiB, 512 * MiB, 1 * GiB, 8 * GiB]) {
    const parts = memoryParts(bytes);
    assert.ok(memoryBaseBytes + fullBytes(parts) <= bytes, `${bytes / MiB} MiB`);
    // The remaining fifth is for messages, garbage and the allocator.
    assert.ok(fullBytes(parts) <= 0.8 * (bytes - memoryBaseBytes), `${bytes / MiB} MiB`);
    for (const [name, value] of Object.entries(parts)) {
      assert.ok(value >= 1 && Number.isInteger(value), `${name} of ${bytes / MiB} MiB`);
    }
    assert.equal(Math.log2(parts.locationCacheSlots) % 1, 0);
    // The cache must fit two fully fragmented grains (128 extents each): one held, one being read.
    assert.ok(parts.mapCacheCellsMax >= 2 * 128);
  }
});

test("a larger memory budget never shrinks any cache or queue", () => {
  let last = memoryParts(memoryBytesMin);
  for (let mib = 328; mib <= 4096; mib += 8) {
    const parts = memoryParts(mib * MiB);
    for (const name of Object.keys(parts) as (keyof MemoryParts)[]) {
      assert.ok(parts[name] >= last[name], `${name} at ${mib} MiB`);
    }
    assert.ok(heapGrowthPercent(mib * MiB) >= heapGrowthPercent((mib - 8) * MiB));
    last = parts;
  }
});

test("the default budget is a small part of the machine's memory", () => {
  assert.equal(memoryBytesOn(1 * GiB), memoryBytesDefault);
  assert.equal(memoryBytesOn(24 * GiB), memoryBytesDefault);
  assert.equal(memoryBytesOn(100 * GiB), 1280 * MiB);
  assert.equal(memoryBytesOn(2 * TiB), 4 * GiB);
});

test("the default budget follows the capacity, as far as the machine has the memory", () => {
  assert.equal(memoryBytesOn(64 * GiB, 100 * GiB), memoryBytesOn(64 * GiB));
  assert.equal(memoryBytesOn(64 * GiB, 10 * TiB), 2304 * MiB);
  assert.equal(memoryBytesOn(16 * GiB, 10 * TiB), 1 * GiB);
  assert.equal(memoryBytesOn(2 * GiB, 10 * TiB), memoryBytesDefault);
});

test("the memory budget sets V8's heap flags and the allocator's trim threshold", () => {
  const { nodeFlags, environment } = memoryRuntime(256 * MiB);
  assert.deepEqual(nodeFlags, ["--max-old-space-size=1024", "--max-semi-space-size=8"]);
  assert.equal(environment.MALLOC_TRIM_THRESHOLD_, String(4 * MiB));
  const { nodeFlags: ofMuch } = memoryRuntime(4 * GiB);
  assert.deepEqual(ofMuch, ["--max-old-space-size=4096", "--max-semi-space-size=16"]);
});
