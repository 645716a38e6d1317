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
import { Prng } from "../../platform/prng.ts";
import { sectorBytes } from "../../sizes.ts";
import { ChunkReader } from "../chunks/chunk-reader.ts";

test("a chunk whose holders are too busy to read is not lost", async () => {
  const bench = makeBench(makeCluster(1, {}, 2), uncached);
  await write(bench, 0, Buffer.alloc(sectorBytes, 1));
  for (const number of [1, 2]) bench.cluster.brick(number).isOverloaded = true;
  const result = await read(bench, 0, sectorBytes);
  assert.equal(result.ok || result.fault.code, "unavailable");
  assert.equal(bench.stats.damagedCopyReads, 0);
});

test("a copy of many extents fetches them in batches", async (t) => {
  const bench = makeBench(makeCluster(1, {}, 2), uncached);
  const data = new Prng(1).fill(Buffer.alloc(300 * sectorBytes));
  for (let at = 0; at < data.length; at += sectorBytes) {
    await write(bench, at, data.subarray(at, at + sectorBytes));
  }
  let activeMax = 0;
  const { flush } = ChunkReader.prototype;
  t.mock.method(ChunkReader.prototype, "flush", function (this: ChunkReader) {
    activeMax = Math.max(activeMax, this.activeCount);
    flush.call(this);
  });
  const source = { uuid: bench.gateway.attached.record.uuid, offsetBytes: 0 };
  const copy = {
    type: "copy",
    source,
    offsetBytes: sectorBytes,
    lengthBytes: data.length,
  } as const;
  assert.deepEqual(await bench.cluster.time.until(bench.gateway.run(copy, {})), { ok: true });
  assert.equal(activeMax, 128);
  assert.ok(bytesOf(await read(bench, sectorBytes, data.length)).equals(data));
});
