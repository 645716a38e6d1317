import assert from "node:assert/strict";
import { test } from "node:test";
import {
  bytesOf,
  makeBench,
  makeCluster,
  read,
  uncached,
  write,
} from "../../../test/testing/volume/gateway-bench.ts";
import { noOwner } from "../../chunk/owner.ts";
import { Prng } from "../../platform/prng.ts";
import { KiB } from "../../sizes.ts";
import { shareFetch } from "./read-parts.ts";

test("one read of a partly overwritten chunk serves all that is left of it", async () => {
  const bench = makeBench(makeCluster(1, {}, 2), uncached);
  const own = bench.cluster.brick(1);
  own.atHand = true;
  const prng = new Prng(1);
  const grain = prng.fill(Buffer.alloc(64 * KiB));
  await write(bench, 0, Buffer.from(grain));
  for (const at of [4 * KiB, 12 * KiB]) {
    await write(bench, at, Buffer.from(prng.fill(grain.subarray(at, at + 4 * KiB))));
  }
  for (const lengthBytes of [16 * KiB, 20 * KiB, 64 * KiB]) {
    own.ownReads = 0;
    assert.ok(bytesOf(await read(bench, 0, lengthBytes)).equals(grain.subarray(0, lengthBytes)));
    assert.equal(own.ownReads, 3);
  }
});

test("extents share a fetch only if they have the same chunk, place, owner and form", () => {
  const chunk = { key: Buffer.alloc(32, 1), chunkSectors: 128, owner: noOwner, holders: [1] };
  const first = { ...chunk, firstSector: 0, sectorCount: 8, chunkSector: 0 };
  const later = { ...first, firstSector: 16, chunkSector: 16 };
  assert.ok(shareFetch(first, later));
  for (const change of [
    { key: Buffer.alloc(32, 2) },
    { chunkSector: 96 },
    { owner: 5 },
    { dataFragments: 2 },
    { compressedSectors: 9 },
  ]) {
    assert.ok(!shareFetch(first, { ...later, ...change }), Object.keys(change)[0]);
  }
});
