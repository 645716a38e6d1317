import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import {
  bytesOf,
  makeBench,
  makeCluster,
  read,
  uncached,
  write,
} from "../../../test/testing/volume/gateway-bench.ts";
import { chunkKey } from "../../chunk/key.ts";
import { Prng } from "../../platform/prng.ts";
import { grainBytes, sectorBytes, sectorsPerGrain } from "../../sizes.ts";
import { fetchChunk } from "../../upkeep/repair/fetch-chunk.ts";
import { ChunkReader } from "../chunks/chunk-reader.ts";
import { GrainChunks } from "../snapshot/grain-chunks.ts";

test("a chunk whose holders are too busy to read is not lost", async () => {
  const bench = makeBench(makeCluster(1, {}, 2), uncached);
  await write(bench, 0, Buffer.alloc(sectorBytes, 1));
  for (const number of [1, 2]) bench.cluster.brick(number).isOverloaded = true;
  const result = await read(bench, 0, sectorBytes);
  assert.equal(result.ok || result.fault.code, "unavailable");
  assert.equal(bench.stats.damagedCopyReads, 0);
  const key = chunkKey(Buffer.alloc(sectorBytes, 1));
  const forRepair = fetchChunk(bench.gateway.attached.calls, key, 2);
  assert.equal(await bench.cluster.time.until(forRepair), "away");
});

/** Writes each sector by itself, and then watches how many chunks are fetched at a time. */
async function scattered(t: TestContext) {
  const bench = makeBench(makeCluster(1, {}, 2), uncached);
  const data = new Prng(1).fill(Buffer.alloc(300 * sectorBytes));
  for (let at = 0; at < data.length; at += sectorBytes) {
    await write(bench, at, data.subarray(at, at + sectorBytes));
  }
  const seen = { activeMax: 0 };
  const { flush } = ChunkReader.prototype;
  t.mock.method(ChunkReader.prototype, "flush", function (this: ChunkReader) {
    seen.activeMax = Math.max(seen.activeMax, this.activeCount);
    flush.call(this);
  });
  return { bench, data, seen };
}

test("a snapshot's grain of many extents is fetched in batches", async (t) => {
  const { bench, data, seen } = await scattered(t);
  await read(bench, 0, sectorBytes);
  const { chunks, reader, map, platform } = bench.gateway.attached;
  const grains = new GrainChunks(chunks, reader, (action) => platform.clock.soon(action));
  const extents = map.lookup(0, 0, sectorsPerGrain)!;
  const found = await bench.cluster.time.until(grains.read(0, extents, null));
  assert(found.ok && found.bytes.equals(data.subarray(0, grainBytes)));
  assert.equal(seen.activeMax, 16);
});

test("a copy of many extents fetches them in batches", async (t) => {
  const { bench, data, seen } = await scattered(t);
  const source = { uuid: bench.gateway.attached.record.uuid, offsetBytes: 0 };
  const copy = {
    type: "copy",
    source,
    offsetBytes: sectorBytes,
    lengthBytes: data.length,
  } as const;
  assert.deepEqual(await bench.cluster.time.until(bench.gateway.run(copy, {})), { ok: true });
  assert.equal(seen.activeMax, 128);
  assert.ok(bytesOf(await read(bench, sectorBytes, data.length)).equals(data));
});
