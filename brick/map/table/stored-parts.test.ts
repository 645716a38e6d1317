import assert from "node:assert/strict";
import { test } from "node:test";
import { fragmentName } from "../../chunk/fragment.ts";
import { noOwner } from "../../chunk/owner.ts";
import { rehint } from "./grain.ts";
import { partsOf } from "./stored-parts.ts";

const key = Buffer.alloc(32, 7);
const chunk = { sectorCount: 8, chunkSector: 0, chunkSectors: 8, key, owner: noOwner };
const inCopies = { ...chunk, firstSector: 0, holders: [1, 2] };
const coded = { ...chunk, firstSector: 8, holders: [3, 0, 5], dataFragments: 2 };

test("a coded chunk needs each fragment on its own holder, and a missing one nowhere", () => {
  assert.deepEqual(partsOf(coded), [
    { key: fragmentName(key, 2, 0), owner: noOwner, holders: [3], isFragment: true },
    { key: fragmentName(key, 2, 2), owner: noOwner, holders: [5], isFragment: true },
  ]);
});

test("a rehint by key changes only copies, and one by name only that fragment's holder", () => {
  const grain = { op: 1, generation: 0, extents: [inCopies, coded] };
  const after = (name: Buffer, holders: number[]) =>
    rehint(grain, 2, { key: name, owner: noOwner, holders })
      .extents.map((extent) => extent.holders.join())
      .join(" ");
  assert.equal(after(key, [8, 9]), "8,9 3,0,5");
  assert.equal(after(fragmentName(key, 2, 1), [9]), "1,2 3,9,5");
  assert.equal(after(fragmentName(key, 2, 3), [9]), "1,2 3,0,5,9");
  assert.equal(after(fragmentName(key, 2, 2), []), "1,2 3");
  assert.equal(after(fragmentName(key, 4, 0), [9]), "1,2 3,0,5");
});
