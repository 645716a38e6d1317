import assert from "node:assert/strict";
import { test } from "node:test";
import { makeCluster } from "../../test/testing/volume/gateway-bench.ts";
import { cutChunk, fragmentName } from "../chunk/fragment.ts";
import { chunkKey } from "../chunk/key.ts";
import { noOwner } from "../chunk/owner.ts";
import type { Extent } from "../map/table/grain.ts";
import { Prng } from "../platform/prng.ts";
import { grainBytes } from "../sizes.ts";
import type { StoppedStore } from "./stopped-store.ts";
import { StoppedVolume } from "./stopped-volume.ts";

const chunk = new Prng(3).fill(Buffer.alloc(grainBytes));
const key = chunkKey(chunk);
type Stored = readonly [name: Buffer, bytes: Buffer];

function fragmentsOf(k: number): Stored[] {
  return cutChunk(key, chunk, k, k + 2).map((bytes, at) => [fragmentName(key, k, at), bytes]);
}

/** The predicted loss and whether a grain reads right, from folders that each have one item. */
async function rescue(items: readonly Stored[], form: Partial<Extent>) {
  const stores = items.map(([name, bytes]): Pick<StoppedStore, "mayHave" | "read"> => {
    const mayHave = (wanted: Buffer) => wanted.equals(name);
    return { mayHave, read: async (wanted) => (mayHave(wanted) ? bytes : null) };
  });
  const deps = { shards: { all: [], of: () => null }, stores, shard: () => null };
  const volume = new StoppedVolume(makeCluster(1).volume, null, deps, null);
  const place = { firstSector: 0, sectorCount: 128, chunkSector: 0, chunkSectors: 128 };
  const grain = {
    grain: 0,
    extents: [{ ...place, key, owner: noOwner, holders: [1], ...form }],
    isWhole: true,
  };
  const { content } = (await volume.read(grain))[0]!;
  return [volume.look(grain)[0]!.loss, Buffer.isBuffer(content) ? content.equals(chunk) : content];
}

test("rescue finds a chunk in any form, whichever form the map names", async () => {
  for (const dataFragments of [undefined, 2, 4]) {
    for (const items of [
      [[key, chunk] as const],
      fragmentsOf(2).slice(2),
      fragmentsOf(4).slice(2),
    ]) {
      assert.deepEqual(await rescue(items, { dataFragments }), [null, true]);
    }
  }
});

test("rescue reports a chunk as lost if no code has k fragments", async () => {
  const items = [...fragmentsOf(2).slice(3), ...fragmentsOf(4).slice(3)];
  assert.deepEqual(await rescue(items, { dataFragments: 4 }), ["chunk", "chunk"]);
});
