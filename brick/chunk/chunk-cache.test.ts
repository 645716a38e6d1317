import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { KiB, MiB } from "../sizes.ts";
import { blocksPart, ChunkCache, outboardPart } from "./chunk-cache.ts";

function keyOf(number: number): Buffer {
  const key = Buffer.alloc(32);
  key.writeUInt32LE(Math.imul(number, 0x9e37_79b1) >>> 0, 0);
  key.writeUInt32LE(number, 4);
  return key;
}

/** Keys whose hashes collide. */
const crowdedKeyOf = (number: number) => keyOf(number).fill(number % 3, 0, 4);

test("the chunk cache stays within its limit and returns the bytes that were put", async () => {
  const step = fc.record({
    put: fc.boolean(),
    number: fc.nat(250),
    lengthBytes: fc.integer({ min: 1, max: 64 * KiB }),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 600, size: "max" }), fc.nat(MiB), (steps, bytesMax) => {
      const cache = new ChunkCache(bytesMax);
      const model = new Map<number, Buffer>();
      for (const { put, number, lengthBytes } of steps) {
        if (put) {
          const bytes = model.get(number) ?? Buffer.alloc(lengthBytes, number);
          model.set(number, bytes);
          cache.put(crowdedKeyOf(number), bytes);
        } else {
          const found = cache.get(crowdedKeyOf(number));
          if (found !== undefined) assert.ok(found.equals(model.get(number)!));
        }
        assert.ok(cache.bytes <= bytesMax);
      }
    }),
    { numRuns: 50 },
  );
});

/** The size of a test entry. About 240 of them fit into a cache of 1 MiB. */
const entryBytes = 4 * KiB;
const put = (cache: ChunkCache, number: number) =>
  cache.put(keyOf(number), Buffer.alloc(entryBytes, number));
const holds = (cache: ChunkCache, number: number) => cache.get(keyOf(number)) !== undefined;

/** Puts entries 1, 2, ... until the unused entry 2 is evicted. Returns the last number put. */
function fill(cache: ChunkCache): number {
  let number = 2;
  for (const first of [1, 2]) put(cache, first);
  while (cache.has(keyOf(2))) {
    number += 1;
    put(cache, number);
  }
  return number;
}

test("the chunk cache fills over 85% of its memory before it evicts", () => {
  assert.ok((fill(new ChunkCache(MiB)) - 1) * entryBytes > 0.85 * MiB);
});

test("entries that were read survive when the cache evicts its oldest memory block", () => {
  const cache = new ChunkCache(MiB);
  for (let number = 1; number <= 16; number += 1) put(cache, number);
  assert.ok(holds(cache, 1) && holds(cache, 9));
  const last = fill(cache);
  for (const number of [1, 9, 17, last]) assert.ok(holds(cache, number), `${number} is gone`);
  for (const number of [2, 8, 10, 16]) assert.ok(!holds(cache, number), `${number} is there`);
});

test("new entries are admitted even if all cached ones are being read", () => {
  const cache = new ChunkCache(MiB);
  const last = fill(cache);
  for (let number = last + 1; number < 3 * last; number += 1) {
    for (let old = 1; old < number; old += 1) holds(cache, old);
    for (const _ of [1, 2]) put(cache, number);
    assert.ok(holds(cache, number), `${number} is not there`);
    assert.ok(cache.bytes <= MiB);
  }
});

test("a full cache admits a chunk only on its second put, so a scan evicts nothing", () => {
  const cache = new ChunkCache(MiB);
  const last = fill(cache);
  const kept = [];
  for (let number = 1; number <= last; number += 1) if (holds(cache, number)) kept.push(number);
  for (let number = last + 1; number < 5 * last; number += 1) put(cache, number);
  for (const number of kept) assert.ok(holds(cache, number), `${number} was pushed out`);
  assert.ok(!holds(cache, last + 60));
  put(cache, last + 60);
  assert.ok(holds(cache, last + 60));
});

test("a full cache admits slice hashes at once, and keeps parts of a chunk separate", () => {
  const cache = new ChunkCache(MiB);
  const number = fill(cache) + 1;
  cache.put(keyOf(number), Buffer.alloc(512, 1), outboardPart);
  assert.equal(cache.get(keyOf(number), outboardPart)?.length, 512);
  for (const _ of [1, 2]) cache.put(keyOf(number), Buffer.alloc(1024, 2), blocksPart(3, 1));
  assert.equal(cache.get(keyOf(number), blocksPart(3, 1))?.length, 1024);
  assert.equal(cache.get(keyOf(number), blocksPart(3, 2)), undefined);
  assert.equal(cache.get(keyOf(number)), undefined);
});

test("the cache copies data in and out, so callers may reuse their buffers", () => {
  const cache = new ChunkCache(MiB);
  const received = Buffer.alloc(entryBytes, 7);
  cache.put(keyOf(0), received);
  received.fill(8);
  const read = cache.get(keyOf(0))!;
  for (let number = 1; number < 2000; number += 1) for (const _ of [1, 2]) put(cache, number);
  assert.ok(!holds(cache, 0));
  assert.ok(read.equals(Buffer.alloc(entryBytes, 7)));
});
