import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import {
  type Bench,
  bytesOf,
  makeBench,
  makeCluster,
} from "../../../test/testing/volume/gateway-bench.ts";
import { fillWith } from "../../../test/testing/volume/sector-model.ts";
import { KiB } from "../../sizes.ts";
import { atomicBytesMax, compareBytesMax, orBytesMax } from "../limits.ts";
import { type VolumeDone, VolumeTask } from "../volume.ts";
import { compareThenWrite } from "./atomic-pieces.ts";

const noCache = { chunkCacheBytes: 0, mapCacheGrainsMax: 5, mapCacheCellsMax: 300 };
const sector = 512;

function until<T>(bench: Bench, promise: Promise<T>): Promise<T> {
  return bench.cluster.time.until(promise);
}

async function readAt(bench: Bench, offsetBytes: number, lengthBytes: number): Promise<Buffer> {
  return bytesOf(await until(bench, bench.gateway.read(offsetBytes, lengthBytes)));
}

function counter(value: number): Buffer {
  const bytes = Buffer.alloc(sector);
  bytes.writeUInt32BE(value);
  return bytes;
}

/** Increments a counter as an initiator would: read, then COMPARE AND WRITE, with retries. */
async function countUp(bench: Bench, times: number, offsetBytes: number): Promise<number> {
  let tries = 0;
  for (let done = 0; done < times; tries += 1) {
    const found = bytesOf(await bench.gateway.read(offsetBytes, sector));
    const next = counter(found.readUInt32BE(0) + 1);
    const result = await bench.gateway.compareAndWrite(offsetBytes, [found], [next]);
    if (result.ok) done += 1;
    else assert.equal(result.fault.code, "miscompare");
  }
  return tries;
}

test("a miscompare has the same offset however the buffers are split", async () => {
  const cuts = fc.array(fc.nat(40), { maxLength: 4 });
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 40 }), cuts, cuts, fc.nat(60), (bytes, a, b, at) => {
      const other = Buffer.from(bytes);
      if (at < other.length) other[at]! ^= 1;
      const fault = { code: "miscompare", offsetBytes: at };
      const expected = at < other.length ? { ok: false, fault } : { ok: true, data: [] };
      const decide = compareThenWrite(cutAt(other, b), []);
      assert.deepEqual(decide(cutAt(Buffer.from(bytes), a)), expected);
    }),
  );
});

function cutAt(bytes: Buffer, at: readonly number[]): Buffer[] {
  const places = [0, ...at.map((offset) => Math.min(offset, bytes.length)), bytes.length];
  places.sort((x, y) => x - y);
  return places.slice(1).map((end, index) => bytes.subarray(places[index], end));
}

test("COMPARE AND WRITE writes on a match and changes nothing on a miscompare", async () => {
  const bench = makeBench(makeCluster(1), noCache);
  const { gateway } = bench;
  const old = fillWith(1, 200);
  const young = fillWith(2, 200);
  const zeros = Buffer.alloc(old.length);
  // The range spans a grain boundary, and starts out unwritten.
  const at = 60 * KiB;
  assert.deepEqual(await until(bench, gateway.compareAndWrite(at, [zeros], [old])), { ok: true });
  assert.ok((await readAt(bench, at, old.length)).equals(old));
  const wrong = Buffer.from(old);
  wrong[70_001]! ^= 0x80;
  const refused = await until(bench, gateway.compareAndWrite(at, [wrong], [young]));
  assert.deepEqual(refused, { ok: false, fault: { code: "miscompare", offsetBytes: 70_001 } });
  assert.ok((await readAt(bench, at, old.length)).equals(old));
  const cut = [old.subarray(0, 777), old.subarray(777)];
  assert.deepEqual(await until(bench, gateway.compareAndWrite(at, cut, [young])), { ok: true });
  assert.ok((await readAt(bench, at, old.length)).equals(young));
  assert.equal(gateway.attached.ranges.heldCount, 0);
  assert.deepEqual(bench.cluster.violations, []);
});

test("concurrent COMPARE AND WRITE increments of one sector lose no update", async () => {
  const bench = makeBench(makeCluster(2), noCache);
  bench.cluster.faults = { lossShare: 0.01, doubleShare: 0.02, delayMsMax: 5 };
  const workers = Array.from({ length: 8 }, () => countUp(bench, 25, 0));
  const tries = await until(bench, Promise.all(workers));
  assert.equal((await readAt(bench, 0, sector)).readUInt32BE(0), 8 * 25);
  assert.ok(tries.reduce((sum, count) => sum + count, 0) > 8 * 25, "nobody was ever too late");
});

test("a write cannot slip between the compare and the write of a COMPARE AND WRITE", async () => {
  const bench = makeBench(makeCluster(3), noCache);
  const { gateway, cluster } = bench;
  await until(bench, gateway.write(0, [counter(1)]));
  // Stall map look-ups, so that the write queues while the comparison is still reading.
  cluster.heldLookups = [];
  gateway.attached.map.clear();
  const swap = gateway.compareAndWrite(0, [counter(1)], [counter(2)]);
  const write = gateway.write(0, [counter(7)]);
  await cluster.time.run(50);
  const held = cluster.heldLookups;
  cluster.heldLookups = null;
  for (const release of held) release();
  assert.deepEqual(await until(bench, swap), { ok: true });
  assert.deepEqual(await until(bench, write), { ok: true });
  assert.equal((await readAt(bench, 0, sector)).readUInt32BE(0), 7);
});

test("a read of several grains sees none or all of an atomic write", async () => {
  const bench = makeBench(makeCluster(5), noCache);
  const { gateway, cluster } = bench;
  const lengthBytes = 80 * KiB;
  const first = 1024 * 64 * KiB - 30 * KiB;
  const old = fillWith(1, lengthBytes / sector);
  const young = fillWith(2, lengthBytes / sector);
  await until(bench, gateway.writeAtomic(first, [old]));
  for (const late of [0, 1]) {
    const [before, after] = late === 0 ? [old, young] : [young, old];
    gateway.attached.map.clear();
    const asked: (() => void)[] = [];
    cluster.lateLookups = asked;
    const read = gateway.read(first, lengthBytes);
    await cluster.time.run(20);
    assert.equal(asked.length, 2, "one shard each");
    cluster.lateLookups = null;
    // The read has looked up one shard before the write. Now let it look up the other.
    asked[1 - late]!();
    await cluster.time.run(20);
    const write = gateway.writeAtomic(first, [after]);
    await cluster.time.run(50);
    asked[late]!();
    const found = bytesOf(await until(bench, read));
    assert.ok(found.equals(before), `shard ${late} was looked at late`);
    assert.deepEqual(await until(bench, write), { ok: true });
    assert.ok((await readAt(bench, first, lengthBytes)).equals(after));
  }
  assert.equal(gateway.attached.ranges.waitingCount, 0);
});

test("concurrent ORWRITEs to one range keep all their bits", async () => {
  const bench = makeBench(makeCluster(4), noCache);
  const { gateway } = bench;
  const lengthBytes = 66 * KiB;
  const results = Array.from({ length: 16 }, (_, bit) => {
    const bits = Buffer.alloc(lengthBytes);
    bits.writeUInt16BE(1 << bit, 0);
    bits.writeUInt16BE(1 << bit, lengthBytes - 2);
    return gateway.orWrite(sector, [bits.subarray(0, 5), bits.subarray(5)]);
  });
  for (const result of await until(bench, Promise.all(results))) {
    assert.deepEqual(result, { ok: true });
  }
  const found = await readAt(bench, sector, lengthBytes);
  assert.equal(found.readUInt16BE(0), 0xffff);
  assert.equal(found.readUInt16BE(lengthBytes - 2), 0xffff);
  assert.ok(found.subarray(2, lengthBytes - 2).equals(Buffer.alloc(lengthBytes - 4)));
});

test("a COMPARE AND WRITE cancelled during its read never commits, and unlocks", async () => {
  const bench = makeBench(makeCluster(5), noCache);
  const { gateway, cluster } = bench;
  cluster.heldLookups = [];
  const task = new VolumeTask();
  const swap = gateway.compareAndWrite(0, [Buffer.alloc(sector)], [counter(1)], { task });
  await cluster.time.run(50);
  task.cancel();
  const ended = await swap;
  assert.deepEqual(ended, { ok: false, fault: { code: "cancelled" } });
  assert.equal(gateway.attached.ranges.heldCount, 0);
  assert.equal(gateway.attached.commands.count, 0);
  for (const release of cluster.heldLookups) release();
  cluster.heldLookups = null;
  await cluster.time.run(50);
  assert.ok((await readAt(bench, 0, sector)).equals(Buffer.alloc(sector)));
  assert.equal(cluster.mapWrites, 0);
});

test("a read-modify-write fails at its deadline or when the attachment ends", async () => {
  const bench = makeBench(makeCluster(6), { ...noCache, operationDeadlineMs: 300 });
  const { gateway, cluster } = bench;
  const codeOf = (result: VolumeDone) => (result.ok ? "ok" : result.fault.code);
  cluster.heldLookups = [];
  const late = gateway.compareAndWrite(0, [counter(0)], [counter(1)]);
  assert.equal(codeOf(await until(bench, late)), "unavailable");
  const cut = gateway.orWrite(0, [counter(1)]);
  await cluster.time.run(20);
  gateway.end("unavailable");
  assert.equal(codeOf(await until(bench, cut)), "unavailable");
  assert.equal(gateway.attached.ranges.heldCount, 0);
  assert.equal(gateway.attached.commands.count, 0);
  assert.equal(cluster.mapWrites, 0);
});

test("atomic commands that are too long, uneven or out of range are refused", async () => {
  const { gateway } = makeBench(makeCluster(7, { sizeBytes: 1 << 20 }), noCache);
  const codeOf = (result: VolumeDone) => (result.ok ? "ok" : result.fault.code);
  const long = Buffer.alloc(compareBytesMax + sector);
  assert.equal(codeOf(await gateway.compareAndWrite(0, [long], [long])), "unavailable");
  const oneSector = counter(1);
  assert.equal(
    codeOf(await gateway.compareAndWrite(0, [oneSector, oneSector], [oneSector])),
    "unavailable",
  );
  const longest = Buffer.alloc(orBytesMax + sector);
  assert.equal(codeOf(await gateway.orWrite(0, [longest])), "unavailable");
  assert.equal(codeOf(await gateway.orWrite(1 << 20, [oneSector])), "out_of_range");
});

test("an atomic write of several grains commits as a single map operation", async () => {
  const bench = makeBench(makeCluster(8), noCache);
  const { gateway, cluster } = bench;
  const data = fillWith(3, 2048);
  // Zero a range in the middle, which covers some grains fully and others in part.
  data.fill(0, 100 * KiB, 300 * KiB);
  for (const at of [sector, 40 * KiB, 0]) {
    const writesBefore = cluster.mapWrites;
    assert.deepEqual(await until(bench, gateway.writeAtomic(at, [data])), { ok: true });
    assert.equal(cluster.mapWrites, writesBefore + 1);
    assert.ok((await readAt(bench, at, data.length)).equals(data));
    gateway.attached.map.clear();
    assert.ok((await readAt(bench, at, data.length)).equals(data));
  }
  const zeros = Buffer.alloc(data.length);
  assert.deepEqual(await until(bench, gateway.writeAtomic(sector, [zeros])), { ok: true });
  assert.ok((await readAt(bench, sector, data.length)).equals(zeros));
  const tooMuch = Buffer.alloc(atomicBytesMax + sector);
  const refused = await gateway.writeAtomic(0, [tooMuch]);
  assert.equal(refused.ok ? "ok" : refused.fault.code, "unavailable");
  assert.deepEqual(cluster.violations, []);
});

test("an atomic write stores all its chunks again if any may have been collected", async () => {
  const bench = makeBench(makeCluster(9), noCache);
  const { gateway, cluster } = bench;
  const data = fillWith(4, 256);
  // With slow holders, two garbage-collection epochs pass while chunks are being stored.
  const order = cluster.state.gcEpoch;
  cluster.faults = { lossShare: 0, doubleShare: 0, delayMsMax: 300 };
  const write = gateway.writeAtomic(sector, [data]);
  await cluster.time.run(20);
  cluster.setState({ gcEpoch: order + 2 });
  assert.deepEqual(await until(bench, write), { ok: true });
  assert.equal(cluster.staleWrites, 1);
  assert.ok((await readAt(bench, sector, data.length)).equals(data));
  assert.equal(gateway.attached.ranges.heldCount, 0);
});
