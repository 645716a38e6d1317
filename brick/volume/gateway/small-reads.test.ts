import assert from "node:assert/strict";
import { test } from "node:test";
import {
  bytesOf,
  holdersOf,
  makeBench,
  makeCluster,
  read,
  uncached,
  write,
} from "../../../test/testing/volume/gateway-bench.ts";
import { blockChecksOf, isBlockChecks } from "../../chunk/block-checks.ts";
import { chunkKey } from "../../chunk/key.ts";
import { Prng } from "../../platform/prng.ts";
import { KiB, sectorBytes } from "../../sizes.ts";

const chunk = new Prng(1).fill(Buffer.alloc(64 * KiB));

/** A chunk that only other bricks hold, in a cluster at this feature level. */
async function storedElsewhere(level: number, volume = {}, options = uncached) {
  const cluster = makeCluster(16, volume);
  cluster.state = { ...cluster.state, level };
  cluster.brick(1).full = true;
  const bench = makeBench(cluster, options);
  await write(bench, 0, chunk);
  return { bench, bricks: [...cluster.bricks.values()] };
}

test("block checks travel from feature level 2 on", async () => {
  for (const level of [1, 2]) {
    const { bench, bricks } = await storedElsewhere(level);
    const kinds: boolean[] = [];
    for (const brick of bricks)
      brick.servedOutboard = (outboard) => {
        kinds.push(isBlockChecks(outboard));
        return outboard;
      };
    await read(bench, 20 * KiB, 4 * KiB);
    assert.deepEqual(kinds, [level === 2]);
  }
});

test("any small range reads right by blocks, also from holders that lack their checks", async () => {
  const prng = new Prng(2);
  for (const volume of [{}, { keyDomain: 3 }]) {
    const cached = { ...uncached, chunkCacheBytes: 1 << 20 };
    const { bench, bricks } = await storedElsewhere(2, volume, cached);
    for (let count = 0; count < 100; count += 1) {
      for (const brick of bricks) brick.lacksBlockChecks = prng.chance(0.5);
      const from = prng.between(0, 127) * sectorBytes;
      const wanted = chunk.subarray(from, from + prng.between(1, 16) * sectorBytes);
      // The cache's copy of the whole chunk would serve all later reads.
      if (count % 4 === 0) bench.gateway.attached.chunks.clear();
      assert.ok(bytesOf(await read(bench, from, wanted.length)).equals(wanted));
    }
    assert.ok(bricks.some(({ sliceGets }) => sliceGets > 20));
  }
});

test("a damaged block is not served, even with checks that agree with it", async () => {
  const damaged = Buffer.from(chunk);
  damaged[21 * KiB]! ^= 1;
  for (const hasOtherChecks of [false, true]) {
    const { bench, bricks } = await storedElsewhere(2);
    const holders = holdersOf(bench, chunk);
    for (const brick of bricks.filter(({ number }) => holders.includes(number))) {
      brick.chunks.set(chunkKey(chunk).toString("hex"), damaged);
      if (hasOtherChecks) brick.servedOutboard = () => blockChecksOf(chunkKey(damaged), damaged);
    }
    assert.equal((await read(bench, 20 * KiB, 4 * KiB)).ok, false);
  }
});

test("the holder of a damaged block is asked to verify its chunk, though others have it", async () => {
  const prng = new Prng(3);
  for (const level of [1, 2]) {
    const { bench, bricks } = await storedElsewhere(level);
    for (let count = 0; count < 16; count += 1) {
      const data = prng.fill(Buffer.alloc(64 * KiB));
      await write(bench, 0, data);
      for (const brick of bricks) [brick.sliceGets, brick.checkedGets] = [0, 0];
      await read(bench, 0, 4 * KiB);
      const holder = bricks.find(({ sliceGets }) => sliceGets > 0)!;
      holder.chunks.get(chunkKey(data).toString("hex"))![21 * KiB]! ^= 1;
      const block = bytesOf(await read(bench, 20 * KiB, 4 * KiB));
      assert.ok(block.equals(data.subarray(20 * KiB, 24 * KiB)));
      assert.deepEqual([holder.sliceGets, holder.checkedGets], [2, 1], `chunk ${count}`);
      assert.equal(bench.stats.damagedCopyReads, count + 1);
    }
  }
});
