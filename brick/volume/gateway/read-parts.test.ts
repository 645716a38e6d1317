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
import { KiB, sectorBytes } from "../../sizes.ts";
import { ChunkSources } from "./chunk-sources.ts";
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

for (const [kind, volume] of Object.entries({
  plain: {},
  encrypted: { keyDomain: 3, keyCheck: "0".repeat(32) },
})) {
  test(`a read of ${kind} sectors from 128 large chunks takes little memory`, async () => {
    const bench = makeBench(makeCluster(1, volume, 2), uncached);
    const own = bench.cluster.brick(1);
    const prng = new Prng(1);
    const grain = Buffer.alloc(64 * KiB);
    for (let at = 0; at < grain.length; at += sectorBytes) {
      await write(bench, at, Buffer.from(prng.fill(grain.subarray(at))));
    }
    for (const atHand of [false, true]) {
      own.atHand = atHand;
      // The second read is sequential, so it fetches whole chunks.
      for (const at of [3 * sectorBytes, 63 * sectorBytes]) {
        own.ownReads = 0;
        const reading = bench.gateway.read(at, 30 * KiB);
        assert.ok(own.ownReads <= 6, `${own.ownReads} chunks were read at once`);
        const result = await bench.cluster.time.until(reading);
        assert.ok(result.ok && bytesOf(result).equals(grain.subarray(at, at + 30 * KiB)));
        const kept = [...new Set(result.buffers.map(({ buffer }) => buffer))];
        assert.ok(kept.reduce((sum, { byteLength }) => sum + byteLength, 0) <= 512 * KiB);
      }
    }
  });
}

test("the scattered grains of a read take turns, also while their holders are busy", async (t) => {
  const bench = makeBench(makeCluster(1, {}, 2), uncached);
  const { cluster, gateway } = bench;
  const prng = new Prng(1);
  const data = Buffer.alloc(4 * 64 * KiB);
  for (let grainAt = 0; grainAt < data.length; grainAt += 64 * KiB) {
    for (let at = grainAt; at < grainAt + 8 * KiB; at += KiB) {
      await write(bench, at, Buffer.from(prng.fill(data.subarray(at, grainAt + 64 * KiB))));
    }
  }
  assert.ok(bytesOf(await read(bench, 0, data.length)).equals(data));
  const setBusy = (isBusy: boolean) => {
    for (const number of [1, 2]) cluster.brick(number).isOverloaded = isBusy;
  };
  setBusy(true);
  gateway.attached.platform.clock.after(300, () => setBusy(false));
  const { mock } = t.mock.method(ChunkSources.prototype, "fetch");
  const reading = gateway.read(0, data.length);
  assert.equal(mock.callCount(), 3);
  assert.ok(bytesOf(await cluster.time.until(reading)).equals(data));
});
