import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import {
  type Bench,
  bytesOf,
  holdersOf,
  makeBench,
  makeCluster,
  read,
  uncached,
  write,
} from "../../../test/testing/volume/gateway-bench.ts";
import { fillWith } from "../../../test/testing/volume/sector-model.ts";
import { chunkKey } from "../../chunk/key.ts";
import { Prng } from "../../platform/prng.ts";
import { KiB } from "../../sizes.ts";
import { type VolumeDone, VolumeTask } from "../volume.ts";

const large = fillWith(77, 128);
const small = fillWith(5, 8);

test("a chunk counts as lost only when every brick has answered that it lacks it", async () => {
  const bench = makeBench(makeCluster(1), uncached);
  const { cluster } = bench;
  assert.deepEqual(await write(bench, 0, large), { ok: true });
  const holders = holdersOf(bench, large);
  assert.equal(holders.length, 2);
  for (const brick of cluster.bricks.values()) brick.chunks.clear();
  const away = [2, 3, 4].find((number) => !holders.includes(number))!;
  cluster.kill(away);
  await cluster.time.run(500);
  const unavailable = await read(bench, 0, large.length);
  assert.equal(!unavailable.ok && unavailable.fault.code, "unavailable");
  cluster.revive(away);
  const missingBefore = bench.stats.missingCopyReads;
  const lost = await read(bench, 4096, 4096);
  assert.deepEqual(!lost.ok && lost.fault, {
    code: "lost",
    offsetBytes: 4096,
    endBytes: large.length,
  });
  assert.ok(bench.stats.missingCopyReads - missingBefore >= holders.length);
});

test("a read skips a damaged copy, uses the next holder, and reports the damage", async () => {
  const bench = makeBench(makeCluster(2), uncached);
  await write(bench, 0, large);
  const holders = holdersOf(bench, large);
  const name = chunkKey(large).toString("hex");
  const damaged = Buffer.from(large);
  damaged[9]! ^= 1;
  for (const number of holders.slice(0, 1)) bench.cluster.brick(number).chunks.set(name, damaged);
  for (let round = 0; round < 4; round += 1) {
    assert.ok(bytesOf(await read(bench, 0, large.length)).equals(large));
  }
  const { damagedCopyReads } = bench.stats;
  assert.ok(damagedCopyReads <= 4);
  for (const number of holders.slice(1)) bench.cluster.brick(number).chunks.set(name, damaged);
  const lost = await read(bench, 0, large.length);
  assert.equal(!lost.ok && lost.fault.code, "lost");
  assert.ok(bench.stats.damagedCopyReads - damagedCopyReads >= holders.length);
  assert.equal(bench.stats.missingCopyReads, 0);
});

test("a chunk that is no longer where the map says is found on other bricks", async () => {
  const bench = makeBench(makeCluster(3), uncached);
  await write(bench, 0, large);
  const holders = holdersOf(bench, large);
  const other = [1, 2, 3, 4].find((number) => !holders.includes(number))!;
  const name = chunkKey(large).toString("hex");
  for (const number of holders) bench.cluster.brick(number).chunks.delete(name);
  bench.cluster.brick(other).chunks.set(name, large);
  assert.ok(bytesOf(await read(bench, 0, large.length)).equals(large));
});

test("writes skip full bricks, and fail without effect when too few have space", async () => {
  const bench = makeBench(makeCluster(4), uncached);
  const { cluster } = bench;
  for (const number of [1, 2]) cluster.brick(number).full = true;
  assert.deepEqual(await write(bench, 0, large), { ok: true });
  assert.deepEqual(holdersOf(bench, large), [3, 4]);
  cluster.brick(3).full = true;
  const other = fillWith(78, 128);
  const waited = await write(bench, 0, other);
  assert.equal(
    !waited.ok && waited.fault.code,
    "unavailable",
    "the state says that there is space",
  );
  for (const number of [1, 2, 3]) cluster.setBrick(number, { full: true });
  assert.deepEqual(await write(bench, 0, other), { ok: false, fault: { code: "no_space" } });
  assert.ok(bytesOf(await read(bench, 0, large.length)).equals(large));
  cluster.noSpaceOnWrite = true;
  assert.deepEqual(await write(bench, 0, small), { ok: false, fault: { code: "no_space" } });
  cluster.noSpaceOnWrite = false;
  assert.deepEqual(await write(bench, 0, small), { ok: true });
  assert.equal(bench.gateway.attached.ranges.heldCount, 0);
});

test("a draining brick is written to only when there are too few other bricks", async () => {
  const bench = makeBench(makeCluster(35, { copies: 3 }), uncached);
  const { cluster } = bench;
  cluster.setBrick(2, { status: "draining" });
  assert.deepEqual(await write(bench, 0, large), { ok: true });
  assert.deepEqual(holdersOf(bench, large), [1, 3, 4]);
  // Three bricks, one of which drains, and three copies.
  cluster.setBrick(4, { status: "removed", reachable: false });
  cluster.brick(4).alive = false;
  const other = fillWith(79, 128);
  assert.deepEqual(await write(bench, 0, other), { ok: true });
  assert.deepEqual(holdersOf(bench, other), [1, 2, 3]);
  cluster.setBrick(3, { full: true });
  cluster.brick(3).full = true;
  const third = fillWith(80, 128);
  assert.deepEqual(await write(bench, 0, third), { ok: false, fault: { code: "no_space" } });
});

test("a chunk whose GC protection has expired is stored again before it is mapped", async () => {
  const bench = makeBench(makeCluster(8), uncached);
  const { cluster } = bench;
  const written = bench.gateway.write(0, [large]);
  // Two epochs pass and the stored chunk is collected before the map write reaches the shard.
  const name = chunkKey(large).toString("hex");
  const sweep = () => {
    const holders = [1, 2, 3, 4].filter((brick) => cluster.brick(brick).chunks.has(name));
    if (holders.length < 2) {
      cluster.time.after(0.1, sweep);
      return;
    }
    for (const brick of holders) cluster.brick(brick).chunks.delete(name);
    cluster.setState({ gcEpoch: cluster.state.gcEpoch + 2 });
  };
  sweep();
  assert.deepEqual(await cluster.time.until(written), { ok: true });
  assert.equal(cluster.staleWrites, 1);
  assert.ok(bytesOf(await read(bench, 0, large.length)).equals(large));
  assert.deepEqual(cluster.violations, []);
});

test("a write is under-replicated only if bricks are marked down and the volume allows it", async () => {
  for (const degradedWrites of [true, false]) {
    const bench = makeBench(makeCluster(5, { copies: 3, degradedWrites }, 3), uncached);
    const { cluster } = bench;
    cluster.brick(3).alive = false;
    const early = bench.gateway.write(0, [large]);
    await cluster.time.run(1000);
    cluster.setShard(0, { primary: 1, members: [1, 2] });
    for (const shard of [1, 2, 3, 4]) cluster.setShard(shard, { primary: 2, members: [1, 2] });
    // The brick is silent, but committed state does not say yet that it is down.
    assert.equal(bench.stats.writes, 0);
    cluster.setBrick(3, { status: "down", reachable: false });
    const result = await cluster.time.until(early);
    const inline = await write(bench, 1 << 20, small);
    if (degradedWrites) {
      assert.deepEqual([result, inline], [{ ok: true }, { ok: true }]);
      assert.equal(bench.stats.degradedWrites, 2);
    } else {
      assert.equal(!result.ok && result.fault.code, "unavailable");
      assert.equal(!inline.ok && inline.fault.code, "unavailable");
      cluster.revive(3);
      assert.deepEqual(await write(bench, 0, small), { ok: true });
    }
  }
});

test("a brick that returns before a degraded write is answered gets its copy", async () => {
  const groups = [fillWith(20, 128), fillWith(21, 128)];
  const writes: ((bench: Bench) => Promise<VolumeDone>)[] = [
    ({ gateway }) => gateway.write(0, [large]),
    ({ gateway }) => gateway.write(0, [small]),
    ({ gateway }) => gateway.writeAtomic(0, groups),
  ];
  const chunks = [[large], [small], groups];
  for (const [at, begin] of writes.entries()) {
    const bench = makeBench(makeCluster(5, { copies: 3, degradedWrites: true }, 3), uncached);
    const { cluster } = bench;
    cluster.brick(3).alive = false;
    cluster.setBrick(3, { status: "down", reachable: false });
    // Another brick leads the shard, and is frozen below to delay its answer.
    for (const shard of [0, 1, 2, 3, 4]) cluster.setShard(shard, { primary: 2, members: [1, 2] });
    await write(bench, 8 << 20, fillWith(30, 8));
    const primary = cluster.brick(2);
    // A small write goes straight to the shard. A large one first stores chunks on both bricks.
    const isStored = () => chunks[at]!.every((chunk) => holdersOf(bench, chunk).length === 2);
    primary.frozen = chunks[at]![0] === small;
    const written = begin(bench);
    while (!primary.frozen) {
      primary.frozen = isStored();
      await cluster.time.run(0.05);
    }
    await cluster.time.run(20);
    cluster.brick(3).alive = true;
    cluster.setBrick(3, { status: "up", reachable: true });
    primary.frozen = false;
    assert.deepEqual(await cluster.time.until(written), { ok: true });
    for (const chunk of chunks[at]!) assert.deepEqual(holdersOf(bench, chunk), [1, 2, 3]);
    assert.ok(bytesOf(await read(bench, 0, chunks[at]![0]!.length)).equals(chunks[at]![0]!));
    assert.deepEqual(cluster.violations, []);
  }
});

test("a cancelled write that has landed with too few copies is not answered GOOD", async () => {
  const bench = makeBench(makeCluster(5, { copies: 3, degradedWrites: true }, 3), uncached);
  const { cluster, gateway } = bench;
  cluster.brick(3).alive = false;
  cluster.setBrick(3, { status: "down", reachable: false });
  for (const shard of [0, 1, 2, 3, 4]) cluster.setShard(shard, { primary: 2, members: [1, 2] });
  await write(bench, 8 << 20, fillWith(30, 8));
  cluster.brick(2).frozen = true;
  const task = new VolumeTask();
  const written = gateway.write(0, [small], { task });
  await cluster.time.run(20);
  cluster.brick(3).alive = true;
  cluster.setBrick(3, { status: "up", reachable: true });
  cluster.brick(2).frozen = false;
  while (holdersOf(bench, small).length === 0) await cluster.time.run(0.01);
  task.cancel();
  const result = await cluster.time.until(written);
  assert.deepEqual(holdersOf(bench, small), [1, 2]);
  assert.equal(result.ok || result.fault.code, "unavailable");
});

test("a cancelled write is answered only once it can no longer commit", async () => {
  const bench = makeBench(makeCluster(6), uncached);
  const { cluster, gateway } = bench;
  await write(bench, 0, small);
  const shard = cluster.state.shards.findIndex(({ primary }) => primary !== 1);
  const primary = cluster.state.shards[shard]!.primary;
  // Pick a grain whose shard is led by another brick, which is then frozen.
  let offsetBytes = 0;
  while (cluster.state.shards.indexOf(cluster.shardRecordOf(offsetBytes)) !== shard) {
    offsetBytes += 64 * KiB * 1024;
  }
  await write(bench, offsetBytes, small);
  cluster.brick(primary).frozen = true;
  const task = new VolumeTask();
  let answered = false;
  const result = gateway.write(offsetBytes, [fillWith(6, 8)], { task }).finally(() => {
    answered = true;
  });
  await cluster.time.run(50);
  task.cancel();
  await cluster.time.run(500);
  assert.equal(answered, false);
  cluster.setShard(shard, { primary: 1 });
  assert.deepEqual(await cluster.time.until(result), { ok: false, fault: { code: "cancelled" } });
  cluster.brick(primary).frozen = false;
  assert.ok(bytesOf(await read(bench, offsetBytes, small.length)).equals(small));
  assert.deepEqual(await write(bench, offsetBytes, fillWith(7, 8)), { ok: true });
});

test("a write fails at its deadline, but keeps its lock while it may still commit", async () => {
  const bench = makeBench(makeCluster(7), uncached);
  const { cluster, gateway } = bench;
  await write(bench, 0, small);
  const shard = cluster.state.shards.indexOf(cluster.shardRecordOf(0));
  cluster.brick(cluster.state.shards[shard]!.primary).frozen = true;
  // If the gateway's own brick leads the shard, freezing it stops only its map service.
  const result = await write(bench, 0, fillWith(6, 8));
  assert.equal(!result.ok && result.fault.code, "unavailable");
  assert.equal(gateway.attached.ranges.heldCount, 1);
  for (const brick of cluster.bricks.values()) brick.frozen = false;
  const after = bytesOf(await read(bench, 0, small.length));
  assert.ok(after.equals(small) || after.equals(fillWith(6, 8)));
  assert.equal(gateway.attached.ranges.heldCount, 0);
});

test("a newer attachment fences the older one, whose commands end", async () => {
  const cluster = makeCluster(8);
  const old = makeBench(cluster, uncached, 1, 1);
  const young = makeBench(cluster, uncached, 2, 2);
  await write(old, 0, small);
  assert.ok(bytesOf(await read(young, 0, small.length)).equals(small));
  const refused = old.gateway.write(0, [fillWith(9, 8)]);
  await cluster.time.run(200);
  assert.ok(old.fencedEpochs.length > 0 && old.fencedEpochs.every((epoch) => epoch === 1));
  old.gateway.end("unavailable");
  const result = await cluster.time.until(refused);
  assert.equal(!result.ok && result.fault.code, "unavailable");
  assert.equal(old.gateway.attached.commands.count, 0);
  assert.equal(old.gateway.attached.ranges.heldCount, 0);
  assert.ok(bytesOf(await read(young, 0, small.length)).equals(small));
  const ended = await cluster.time.until(old.gateway.read(0, 512));
  assert.equal(!ended.ok && ended.fault.code, "unavailable");
});

test("reads wait while the brick has no lease, and complete when it returns", async () => {
  const bench = makeBench(makeCluster(9), uncached);
  await write(bench, 0, small);
  bench.lease.valid = false;
  const waiting = bench.gateway.read(0, small.length);
  await bench.cluster.time.run(500);
  assert.equal(bench.stats.reads, 0);
  bench.lease.valid = true;
  assert.ok(bytesOf(await bench.cluster.time.until(waiting)).equals(small));
  bench.lease.valid = false;
  const result = await read(bench, 0, small.length);
  assert.equal(!result.ok && result.fault.code, "unavailable");
});

test("a read waits for the write before it on its range", async () => {
  const bench = makeBench(makeCluster(21), uncached);
  const { cluster, gateway } = bench;
  await write(bench, 0, small);
  for (const brick of cluster.bricks.values()) brick.frozen = true;
  const ended: string[] = [];
  const young = fillWith(6, 8);
  const writing = gateway.write(0, [young]).then(() => ended.push("write"));
  const reading = gateway.read(0, small.length).then((result) => {
    ended.push("read");
    return result;
  });
  await cluster.time.run(50);
  for (const brick of cluster.bricks.values()) brick.frozen = false;
  assert.ok(bytesOf(await cluster.time.until(reading)).equals(young));
  await cluster.time.until(writing);
  assert.deepEqual(ended, ["write", "read"]);
});

test("a read that waited for the lease is refused if its portal was down meanwhile", async () => {
  const bench = makeBench(makeCluster(22), uncached);
  const { cluster, gateway, lease } = bench;
  await write(bench, 0, small);
  const portal = { brick: 3, boot: cluster.state.bricks["3"]!.boot, absences: 0 };
  lease.valid = false;
  const waiting = gateway.read(0, small.length, { portal });
  // The portal was down, so its initiator may have failed over since.
  cluster.setBrick(3, { absences: 1 });
  lease.valid = true;
  const result = await cluster.time.until(waiting);
  assert.equal(!result.ok && result.fault.code, "unavailable");
});

test("a frozen brick does not hold up reads and writes", async () => {
  const bench = makeBench(makeCluster(10), { ...uncached, chunkTimeoutMs: 5000 });
  const { cluster } = bench;
  const chunks = Array.from({ length: 12 }, (_, index) => fillWith(100 + index, 128));
  for (const [index, bytes] of chunks.entries()) await write(bench, index * 64 * KiB, bytes);
  cluster.brick(4).frozen = true;
  const startMs = cluster.time.nowMs;
  for (const [index, bytes] of chunks.entries()) {
    assert.ok(bytesOf(await read(bench, index * 64 * KiB, bytes.length)).equals(bytes));
    const result = await write(bench, index * 64 * KiB, fillWith(200 + index, 128));
    assert.deepEqual(result, { ok: true });
  }
  assert.ok(cluster.time.nowMs - startMs < 5000);
  assert.ok(bench.stats.readHedges + bench.stats.writeHedges > 0);
  assert.deepEqual(cluster.violations, []);
});

test("a read whose lease ends meanwhile is answered when the lease is back", async () => {
  const bench = makeBench(makeCluster(20), uncached);
  const { cluster, gateway, lease } = bench;
  await write(bench, 0, large);
  for (const brick of cluster.bricks.values()) brick.frozen = true;
  let answered = false;
  const reading = gateway.read(0, large.length).then((result) => {
    answered = true;
    return result;
  });
  await cluster.time.run(5);
  lease.valid = false;
  for (const brick of cluster.bricks.values()) brick.frozen = false;
  await cluster.time.run(500);
  assert.equal(answered, false);
  lease.valid = true;
  assert.ok(bytesOf(await cluster.time.until(reading)).equals(large));
});

test("sequential reads prefetch map records, and concurrent reads share a chunk fetch", async () => {
  const bench = makeBench(makeCluster(11), { ...uncached, chunkCacheBytes: 1 << 20 });
  const { cluster, gateway } = bench;
  for (let grain = 0; grain < 32; grain += 1) {
    await write(bench, grain * 64 * KiB, fillWith(300 + grain, 128));
  }
  gateway.attached.map.clear();
  bench.stats.lookups = 0;
  for (let grain = 0; grain < 32; grain += 1) await read(bench, grain * 64 * KiB, 64 * KiB);
  assert.ok(bench.stats.lookups < 16, `${bench.stats.lookups} look-ups`);
  const gets = () => [...cluster.bricks.values()].reduce((sum, brick) => sum + brick.gets, 0);
  gateway.attached.chunks.clear();
  const before = gets();
  const reads = Array.from({ length: 16 }, (_, index) => gateway.read(index * 4096, 4096));
  for (const result of await cluster.time.until(Promise.all(reads))) {
    assert.ok(bytesOf(result).equals(fillWith(300, 8)));
  }
  assert.equal(gets() - before, 1);
});

test("whole chunks on the local brick are read without a message, and verified", async () => {
  for (const lengthBytes of [4 * KiB, 64 * KiB]) {
    const bench = makeBench(makeCluster(16, {}, 2), uncached);
    const own = bench.cluster.brick(1);
    own.atHand = true;
    const data = randomBytes(lengthBytes);
    await write(bench, 0, data);
    const gets = () => [...bench.cluster.bricks.values()].map((brick) => brick.gets);
    assert.ok(bytesOf(await read(bench, 0, lengthBytes)).equals(data));
    assert.deepEqual([own.ownReads, ...gets()], [1, 0, 0]);
    for (const [name, bytes] of own.chunks) own.chunks.set(name, Buffer.from(bytes).fill(0, 7, 9));
    assert.ok(bytesOf(await read(bench, 0, lengthBytes)).equals(data));
    assert.deepEqual([own.ownReads, ...gets()], [2, 2, 1]);
    assert.equal(own.checkedGets, 1, "the holder must learn of its damage");
  }
});

test("partial reads of local chunks need no message, and are verified", async () => {
  const bench = makeBench(makeCluster(16, {}, 2), uncached);
  const own = bench.cluster.brick(1);
  own.atHand = true;
  const chunk = randomBytes(64 * KiB);
  await write(bench, 0, chunk);
  const expected = chunk.subarray(8 * KiB, 12 * KiB);
  assert.ok(bytesOf(await read(bench, 8 * KiB, 4 * KiB)).equals(expected));
  assert.deepEqual([own.ownReads, own.sliceGets, own.gets], [1, 0, 0]);
  // Damaged local data is not served. The read falls back to a normal request.
  for (const [name, bytes] of own.chunks)
    own.chunks.set(name, Buffer.from(bytes).fill(0, 8 * KiB, 9 * KiB));
  assert.ok(bytesOf(await read(bench, 8 * KiB, 4 * KiB)).equals(expected));
  assert.deepEqual([own.ownReads, own.sliceGets, own.checkedGets], [2, 0, 1]);
});

test("a partial read does not wait for a local disk that hangs", async () => {
  const bench = makeBench(makeCluster(16, {}, 2), uncached);
  const own = bench.cluster.brick(1);
  own.ownReadMs = 60_000;
  const chunk = randomBytes(64 * KiB);
  await write(bench, 0, chunk);
  const startMs = own.platform.clock.nowMs();
  assert.ok(bytesOf(await read(bench, 0, 4 * KiB)).equals(chunk.subarray(0, 4 * KiB)));
  assert.equal(own.sliceGets, 1);
  assert.ok(own.platform.clock.nowMs() - startMs < 1000);
});

test("a small read of a large chunk fetches only the part that it needs", async () => {
  const bench = makeBench(makeCluster(16), uncached);
  const { cluster } = bench;
  const sum = (what: "gets" | "sliceGets") =>
    [...cluster.bricks.values()].reduce((all, brick) => all + brick[what], 0);
  const chunk = randomBytes(64 * KiB);
  await write(bench, 0, chunk);
  for (const [from, to] of [
    [0, 512],
    [61 * KiB, 64 * KiB],
    [7 * KiB, 9 * KiB],
    [20 * KiB, 40 * KiB],
  ] as const) {
    const part = await read(bench, from, to - from);
    assert.ok(bytesOf(part).equals(chunk.subarray(from, to)));
  }
  assert.deepEqual([sum("gets"), sum("sliceGets")], [0, 4]);
  // A read of more than half of the chunk fetches all of it.
  assert.ok(bytesOf(await read(bench, 0, 40 * KiB)).equals(chunk.subarray(0, 40 * KiB)));
  assert.deepEqual([sum("gets"), sum("sliceGets")], [1, 4]);
});

test("partial chunk data that fails verification is discarded, and the chunk read whole", async () => {
  for (const place of [0, 8 * KiB + 17, 64 * KiB - 1]) {
    const bench = makeBench(makeCluster(17 + place), uncached);
    // Without a copy of its own, the gateway must ask another brick.
    bench.cluster.brick(1).full = true;
    const chunk = randomBytes(64 * KiB);
    await write(bench, 0, chunk);
    const name = chunkKey(chunk).toString("hex");
    const holders = holdersOf(bench, chunk);
    for (const lying of holders) {
      const damaged = Buffer.from(chunk);
      damaged[place]! ^= 1;
      bench.cluster.brick(lying).chunks.set(name, damaged);
      assert.ok(
        bytesOf(await read(bench, 8 * KiB, 4 * KiB)).equals(chunk.subarray(8 * KiB, 12 * KiB)),
      );
      bench.cluster.brick(lying).chunks.set(name, chunk);
    }
  }
});

test("partial chunk reads are verified against the chunk's cached hash tree", async () => {
  let looked = 0;
  for (const [seed, which] of [
    [1, 0],
    [1, 1],
    [2, 0],
    [2, 1],
  ] as const) {
    const bench = makeBench(makeCluster(19), { ...uncached, chunkCacheBytes: 1 << 20 });
    bench.cluster.brick(1).full = true;
    // The seed decides which copy is read, so damaging each copy in turn is sure to hit that one.
    const chunk = new Prng(seed).fill(Buffer.alloc(64 * KiB));
    await write(bench, 0, chunk);
    assert.ok((await read(bench, 8 * KiB, 4 * KiB)).ok);
    const damaged = Buffer.from(chunk);
    damaged[21 * KiB]! ^= 1;
    const lying = bench.cluster.brick(holdersOf(bench, chunk)[which]!);
    lying.chunks.set(chunkKey(chunk).toString("hex"), damaged);
    const found = bytesOf(await read(bench, 20 * KiB, 4 * KiB));
    assert.ok(found.equals(chunk.subarray(20 * KiB, 24 * KiB)));
    for (const { gets } of bench.cluster.bricks.values()) looked += gets;
  }
  assert.ok(looked > 0, "a lie was met, and the chunk looked for as a whole");
});

test("a read after a write does not reuse a look-up that began before the write", async () => {
  const bench = makeBench(makeCluster(13), uncached);
  const { cluster, gateway } = bench;
  await write(bench, 0, small);
  gateway.attached.map.clear();
  cluster.heldLookups = [];
  const early = gateway.read(0, small.length);
  await cluster.time.run(50);
  assert.equal(cluster.heldLookups.length, 1);
  await write(bench, 4096, fillWith(6, 8));
  const late = gateway.read(4096, 4096);
  const held = cluster.heldLookups;
  cluster.heldLookups = null;
  for (const release of held) release();
  assert.ok(bytesOf(await cluster.time.until(early)).equals(small));
  assert.ok(bytesOf(await cluster.time.until(late)).equals(fillWith(6, 8)));
});

test("commands past the end of the volume, or not of whole sectors, are refused", async () => {
  const { cluster, gateway } = makeBench(makeCluster(14, { sizeBytes: 1 << 20 }), uncached);
  const outside = { ok: false, fault: { code: "out_of_range", sizeBytes: 1 << 20 } };
  const end = 1 << 20;
  assert.deepEqual(await gateway.read(end - 512, 1024), outside);
  assert.deepEqual(await gateway.write(end, [Buffer.alloc(512)]), outside);
  assert.deepEqual(await gateway.unmap(1, 512), outside);
  assert.deepEqual(await cluster.time.until(gateway.unmap(0, end)), { ok: true });
});

test("a huge unmap proceeds in pieces and can be cancelled midway", async () => {
  const sizeBytes = 2 ** 40;
  const bench = makeBench(makeCluster(15, { sizeBytes }), uncached);
  const { cluster, gateway } = bench;
  await write(bench, sizeBytes - 4096, small);
  assert.deepEqual(await cluster.time.until(gateway.unmap(0, sizeBytes)), { ok: true });
  assert.equal(cluster.mapWrites, 1 + sizeBytes / (64 * KiB * 1024));
  assert.ok(bytesOf(await read(bench, sizeBytes - 4096, 4096)).equals(Buffer.alloc(4096)));
  const task = new VolumeTask();
  const rest = gateway.unmap(0, sizeBytes, { task });
  await cluster.time.run(3);
  task.cancel();
  const result = await cluster.time.until(rest);
  assert.deepEqual(result, { ok: false, fault: { code: "cancelled" } });
  assert.equal(gateway.attached.ranges.heldCount, 0);
});
