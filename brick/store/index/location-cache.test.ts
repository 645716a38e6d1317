import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { noOwner } from "../../chunk/owner.ts";
import { locationSlotBytes } from "../../memory/memory-budget.ts";
import { Prng } from "../../platform/prng.ts";
import { LocationCache } from "./location-cache.ts";

/** Keys that collide: the tag's first bytes select one of five sets, the rest tell keys apart. */
const nameOf = (number: number) =>
  Buffer.alloc(32)
    .fill(number % 5, 0, 14)
    .fill(number, 14)
    .toString("latin1");

test("the cache returns a chunk's latest location, and nothing once the chunk is removed", async () => {
  const step = fc.record({
    act: fc.constantFrom("put", "drop", "get"),
    number: fc.nat(20),
    offsetBytes: fc.nat(2 ** 32 - 1),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200, size: "max" }), (steps) => {
      const cache = new LocationCache(4);
      const model = new Map<number, number>();
      for (const { act, number, offsetBytes } of steps) {
        const name = nameOf(number);
        if (act === "put") {
          const location = { segment: number, epoch: 7, offsetBytes, lengthBytes: 512 };
          cache.put(name, { damaged: false, owner: noOwner, gcEpoch: 0, ...location });
          model.set(number, offsetBytes);
          assert.equal(cache.get(name)?.offsetBytes, offsetBytes);
        } else if (act === "drop") {
          cache.drop(name);
          model.delete(number);
          assert.equal(cache.get(name), undefined);
        } else {
          const entry = cache.get(name);
          if (entry === undefined) continue;
          assert.equal(entry?.segment, number);
          assert.equal(entry?.offsetBytes, model.get(number));
        }
      }
    }),
  );
});

const location = {
  damaged: false,
  owner: noOwner,
  gcEpoch: 0,
  segment: 1,
  epoch: 1,
  offsetBytes: 0,
  lengthBytes: 512,
};

test("each set of the two-way associative cache keeps its two newest entries", () => {
  const cache = new LocationCache(4);
  const [first, second, third] = [1, 6, 11].map(nameOf);
  const kept = () => [first, second, third].map((name) => cache.get(name!) !== undefined);
  cache.put(first!, location);
  cache.put(second!, location);
  assert.deepEqual(kept(), [true, true, false]);
  cache.put(first!, location);
  cache.put(third!, location);
  assert.deepEqual(kept(), [true, false, true]);
  cache.drop(third!);
  cache.put(second!, location);
  assert.deepEqual(kept(), [true, true, false]);
});

test("a fragment's location keeps its exact length, beside its epoch", () => {
  const cache = new LocationCache(4);
  for (const lengthBytes of [513, 1023, 16_968, 33_352]) {
    const entry = { ...location, lengthBytes, gcEpoch: 0xffff, owner: Number.MAX_SAFE_INTEGER - 1 };
    cache.put(nameOf(1), entry);
    assert.deepEqual(cache.get(nameOf(1)), entry);
  }
});

test("a location whose length or segment does not fit into a slot is not cached", () => {
  const cache = new LocationCache(4);
  for (const odd of [{ lengthBytes: 511 }, { lengthBytes: 2 ** 17 }, { segment: 2 ** 24 }]) {
    cache.put(nameOf(1), location);
    cache.put(nameOf(1), { ...location, ...odd });
    assert.equal(cache.get(nameOf(1)), undefined);
  }
});

test("damaged chunks are not cached", () => {
  const cache = new LocationCache(4);
  const location = { segment: 1, epoch: 1, offsetBytes: 0, lengthBytes: 512 };
  cache.put(nameOf(1), { damaged: true, owner: noOwner, gcEpoch: 0, ...location });
  assert.equal(cache.get(nameOf(1)), undefined);
});

test("the cache grows up to its limit and keeps most entries while growing", () => {
  const slotsMax = 2 ** 16;
  const cache = new LocationCache(slotsMax);
  const prng = new Prng(5);
  const names = Array.from({ length: 2 ** 15 }, () =>
    prng.fill(Buffer.alloc(32)).toString("latin1"),
  );
  const locationOf = (at: number) => ({
    damaged: false,
    owner: noOwner,
    gcEpoch: 0,
    segment: 1,
    epoch: 1,
    offsetBytes: at,
    lengthBytes: 512,
  });
  const known = (upTo: number) => {
    let count = 0;
    for (let at = 0; at < upTo; at += 1) {
      const location = cache.get(names[at]!);
      if (location === undefined) continue;
      assert.equal(location?.offsetBytes, at);
      count += 1;
    }
    return count;
  };
  for (let at = 0; at < 1000; at += 1) cache.put(names[at]!, locationOf(at));
  assert.ok(known(1000) > 950);
  assert.ok(cache.memoryBytes <= (slotsMax * locationSlotBytes) / 16);
  for (let at = 1000; at < names.length; at += 1) cache.put(names[at]!, locationOf(at));
  assert.ok(known(names.length) > 0.85 * names.length);
  for (const name of names) cache.drop(name);
  assert.equal(known(names.length), 0);
  assert.ok(cache.memoryBytes <= slotsMax * locationSlotBytes);
});
