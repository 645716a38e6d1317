import assert from "node:assert/strict";
import { test } from "node:test";
import { newOwner } from "../../chunk/owner.ts";
import { Prng } from "../../platform/prng.ts";
import { ChangedLocations } from "./changed-locations.ts";
import type { ChunkEntry } from "./store-keys.ts";

const prng = new Prng(1);

/** Keys with only seven different prefixes, to force hash collisions. */
function keyOf(number: number): Buffer {
  const key = Buffer.alloc(32);
  key[0] = number % 7;
  key.writeUInt32BE(number, 28);
  return key;
}

function anyEntry(): ChunkEntry | null {
  if (prng.chance(0.2)) return null;
  const word = () => prng.between(0, 2 ** 32 - 1);
  const location = { segment: word(), epoch: word(), offsetBytes: word(), lengthBytes: word() };
  return {
    damaged: prng.chance(0.3),
    owner: newOwner(prng, { version: 0 }),
    gcEpoch: word() >>> 16,
    ...location,
  };
}

test("the table returns each key's latest change, and iterates in order of first change", () => {
  const locations = new ChangedLocations();
  for (let round = 0; round < 3; round += 1) {
    const model = new Map<string, ChunkEntry | null>();
    for (let change = 0; change < 9000; change += 1) {
      const name = keyOf(prng.between(0, 5000)).toString("latin1");
      const entry = anyEntry();
      locations.set(name, entry);
      model.set(name, entry);
    }
    assert.equal(locations.size, model.size);
    for (let number = 0; number < 6000; number += 1) {
      const name = keyOf(number).toString("latin1");
      assert.deepEqual(locations.get(name), model.get(name));
    }
    const listed = [...locations].map(([key, entry]) => [key.toString("latin1"), entry]);
    assert.deepEqual(listed, [...model]);
    locations.clear();
    assert.equal(locations.size, 0);
    assert.equal(locations.get(keyOf(1).toString("latin1")), undefined);
    assert.deepEqual([...locations], []);
  }
});
