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
import { cutChunk, fragmentHeaderBytes, fragmentName } from "../../chunk/fragment.ts";
import { chunkKey } from "../../chunk/key.ts";
import { pauseFor } from "../../platform/pause.ts";
import { Prng } from "../../platform/prng.ts";
import { grainBytes, KiB } from "../../sizes.ts";

/** Tests the gateway's reads of erasure-coded chunks. Brick 1 has the gateway and no fragment. */

const holders = [2, 3, 4, 5, 6, 7];

/** A volume whose first grain is one chunk in 4+2. The gateway has not looked it up since. */
async function codedBench(volume = {}) {
  const cluster = makeCluster(1, volume, 8);
  for (const shard of cluster.shards.keys()) cluster.setShard(shard, { primary: 1 });
  const bench = makeBench(cluster, uncached);
  const data = new Prng(7).fill(Buffer.alloc(grainBytes));
  assert.deepEqual(await write(bench, 0, Buffer.from(data)), { ok: true });
  const bricks = [...cluster.bricks.values()];
  const chunk = bricks.flatMap(({ chunks }) => [...chunks.values()])[0]!;
  cluster.code(chunk, 4, holders);
  bench.gateway.attached.map.clear();
  const chunksOf = (index: number) => cluster.brick(holders[index]!).chunks;
  const nameOf = (index: number) => fragmentName(chunkKey(chunk), 4, index).toString("hex");
  const check = async (atBytes = 0, lengthBytes = grainBytes) => {
    const found = bytesOf(await read(bench, atBytes, lengthBytes));
    assert.ok(found.equals(data.subarray(atBytes, atBytes + lengthBytes)), `at ${atBytes}`);
  };
  const asked = (what: "gets" | "sliceGets") =>
    bricks.filter((brick) => brick[what] > 0).map(({ number }) => number);
  return { bench, cluster, data, chunk, chunksOf, nameOf, check, asked };
}

async function faultOf({ bench }: Awaited<ReturnType<typeof codedBench>>) {
  const result = await read(bench, 0, grainBytes);
  return result.ok ? null : result.fault.code;
}

test("a coded chunk is read from its data fragments, and a small part from one of them", async () => {
  const { check, asked } = await codedBench();
  await check(36 * KiB, 8 * KiB);
  assert.deepEqual([asked("sliceGets"), asked("gets")], [[4], []]);
  await check();
  assert.deepEqual(asked("gets"), [2, 3, 4, 5]);
});

test("any part of a coded chunk reads right, also encrypted and partly overwritten", async () => {
  for (const volume of [{}, { keyDomain: 3, keyCheck: "0".repeat(32) }]) {
    const { bench, data, check } = await codedBench(volume);
    data.fill(9, 21 * 512, 22 * 512);
    assert.deepEqual(await write(bench, 21 * 512, Buffer.alloc(512, 9)), { ok: true });
    for (const count of [1, 8, 9, 40]) {
      for (let at = 0; at + count <= 128; at += 7) await check(at * 512, count * 512);
    }
  }
});

test("a coded chunk reads right while any two fragments are away, hang or are damaged", async () => {
  for (let first = 0; first < 6; first += 1) {
    for (let second = 0; second < 6; second += 1) {
      if (second === first) continue;
      const { cluster, chunksOf, nameOf, check, asked } = await codedBench();
      chunksOf(first).get(nameOf(first))![fragmentHeaderBytes]! ^= 1;
      if (first < second) cluster.brick(holders[second]!).frozen = true;
      else cluster.setBrick(holders[second]!, { status: "down", reachable: false });
      const begunMs = cluster.time.nowMs;
      await check();
      assert.ok(cluster.time.nowMs - begunMs < uncached.chunkTimeoutMs, "it waited for a timeout");
      await check((first % 4) * 16 * KiB, 4 * KiB);
      assert.ok(asked("gets").every((brick) => holders.includes(brick)));
    }
  }
});

test("fragments are found on bricks that the map does not name", async () => {
  const { cluster, chunksOf, nameOf, check } = await codedBench();
  cluster.brick(8).chunks.set(nameOf(1), chunksOf(1).get(nameOf(1))!);
  for (const index of [0, 1, 5]) chunksOf(index).clear();
  await check();
});

test("a coded chunk is lost only if too few fragments remain and all bricks answer", async () => {
  const scene = await codedBench();
  for (const index of [0, 2, 4]) scene.chunksOf(index).clear();
  assert.equal(await faultOf(scene), "lost");
  scene.cluster.setBrick(8, { status: "down", reachable: false });
  assert.equal(await faultOf(scene), "unavailable");
});

test("intact fragments that decode to other bytes are never served", async () => {
  const scene = await codedBench();
  const wrong = cutChunk(chunkKey(scene.chunk), Buffer.alloc(grainBytes, 1), 4, 6);
  scene.chunksOf(1).set(scene.nameOf(1), wrong[1]!);
  assert.equal(await faultOf(scene), "unavailable");
});

test("a chunk that changes its form twice during a read is not reported as lost", async () => {
  const { bench, cluster, chunk, data } = await codedBench();
  const recode = (k: number) => {
    for (const brick of cluster.bricks.values()) brick.chunks.clear();
    cluster.code(chunk, k, holders.slice(0, k + 2));
  };
  recode(2);
  // The first two look-ups are each overtaken by a rewrite and by garbage collection.
  const held: (() => void)[] = [];
  cluster.heldLookups = held;
  const reading = bench.gateway.read(0, grainBytes);
  for (const k of [4, 2]) {
    while (held.length === 0)
      await cluster.time.until(pauseFor(cluster.brick(1).platform.clock, 1));
    recode(k);
    if (k === 2) cluster.heldLookups = null;
    held.pop()!();
  }
  assert.ok(bytesOf(await cluster.time.until(reading)).equals(data));
});

test("a degraded read makes the gateway look up where the fragments are now", async () => {
  const { cluster, chunk, chunksOf, check, asked } = await codedBench();
  await check();
  chunksOf(0).clear();
  cluster.code(chunk, 4, [8, ...holders.slice(1)]);
  await check();
  await check();
  assert.ok(asked("gets").includes(8));
});

test("EXTENDED COPY carries the bytes of a coded chunk", async () => {
  const { bench, cluster, data } = await codedBench();
  const source = { uuid: cluster.volume.uuid, offsetBytes: 0 };
  const copying = bench.gateway.copyFrom(source, 5 * grainBytes, grainBytes);
  assert.deepEqual(await cluster.time.until(copying), { ok: true });
  assert.ok(bytesOf(await read(bench, 5 * grainBytes, grainBytes)).equals(data));
  assert.deepEqual([bench.stats.piecesReferenced, cluster.violations], [0, []]);
});
