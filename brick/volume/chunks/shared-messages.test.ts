import assert from "node:assert/strict";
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
import { Prng } from "../../platform/prng.ts";
import { KiB } from "../../sizes.ts";

/** 1 MiB of data makes sixteen chunks, most of which are sent in batches. */
const wide = new Prng(30).fill(Buffer.alloc(1024 * KiB));

function assertStoredTwice(bench: Bench, bytes: Buffer): void {
  for (let at = 0; at < bytes.length; at += 64 * KiB) {
    const holders = holdersOf(bench, bytes.subarray(at, at + 64 * KiB));
    assert.ok(holders.length >= 2, `the chunk at ${at} is on ${holders.length} bricks`);
  }
  assert.deepEqual(bench.cluster.violations, []);
}

test("the chunks of a large write go to each brick in one message", async () => {
  const bench = makeBench(makeCluster(30), uncached);
  assert.deepEqual(await write(bench, 0, wide), { ok: true });
  assertStoredTwice(bench, wide);
  for (const brick of bench.cluster.bricks.values()) assert.ok(brick.puts <= 1);
});

test("chunks that a brick refuses from a batch go to another brick", async () => {
  const bench = makeBench(makeCluster(31), uncached);
  // Give bricks 2 and 3 some of the chunks, then make them refuse all new ones.
  assert.deepEqual(await write(bench, 0, wide.subarray(0, 512 * KiB)), { ok: true });
  for (const number of [2, 3]) bench.cluster.brick(number).full = true;
  assert.deepEqual(await write(bench, 0, wide), { ok: true });
  assertStoredTwice(bench, wide);
  assert.ok(bytesOf(await read(bench, 0, wide.length)).equals(wide));
});

test("a chunk that is corrupted in a batch is sent again in its own message", async () => {
  const bench = makeBench(makeCluster(32), uncached);
  const { cluster } = bench;
  cluster.onTheWay = (to, body) => {
    if (to === 1 || body.length < 128 * KiB) return body;
    const copy = Buffer.from(body);
    copy[copy.length - 1]! ^= 1;
    return copy;
  };
  assert.deepEqual(await write(bench, 0, wide), { ok: true });
  assertStoredTwice(bench, wide);
  // Expect two puts: the batch, then the corrupted chunk alone.
  const harmed = cluster.brick(holdersOf(bench, wide.subarray(-64 * KiB)).find((at) => at !== 1)!);
  assert.deepEqual([harmed.puts, harmed.chunks.size], [2, 16]);
});

test("a chunk corrupted in a batch is refetched alone before its brick is blamed", async () => {
  const cluster = makeCluster(35);
  const wide = new Prng(35).fill(Buffer.alloc(1024 * KiB));
  assert.deepEqual(await write(makeBench(cluster, uncached), 0, wide), { ok: true });
  const gateway = [2, 3, 4].find((brick) => cluster.brick(brick).chunks.size === 0)!;
  const bench = makeBench(cluster, uncached, 2, gateway);
  const { stats } = bench;
  let damagedOnTheWay = 0;
  cluster.onTheWay = (to, body) => {
    if (to !== gateway || body.length < 128 * KiB) return body;
    damagedOnTheWay += 1;
    const copy = Buffer.from(body);
    copy[copy.length - 1]! ^= 1;
    return copy;
  };
  assert.ok(bytesOf(await read(bench, 0, wide.length)).equals(wide));
  assert.ok(damagedOnTheWay > 0);
  assert.deepEqual([stats.damagedCopyReads, stats.missingCopyReads], [0, 0]);
  cluster.onTheWay = (_to, body) => body;
  const harmed = [...cluster.bricks.values()].find(({ gets }) => gets > 0)!;
  for (const [name, bytes] of harmed.chunks) {
    const damaged = Buffer.from(bytes);
    damaged[9]! ^= 1;
    harmed.chunks.set(name, damaged);
  }
  assert.ok(bytesOf(await read(bench, 0, wide.length)).equals(wide));
  assert.ok(stats.damagedCopyReads > 0 && stats.damagedCopyReads <= harmed.chunks.size);
  assert.equal(stats.missingCopyReads, 0);
});

test("no copy is missing after a brick dies in a write, or messages arrive twice", async () => {
  const bench = makeBench(makeCluster(33), uncached);
  const { cluster, gateway } = bench;
  const writing = gateway.write(0, [wide]);
  cluster.brick(3).frozen = true;
  await cluster.time.run(2);
  cluster.kill(3);
  assert.deepEqual(await cluster.time.until(writing), { ok: true });
  for (let at = 0; at < wide.length; at += 64 * KiB) {
    const holders = holdersOf(bench, wide.subarray(at, at + 64 * KiB));
    assert.ok(holders.filter((number) => number !== 3).length >= 2);
  }
  // Every message arrives twice; each copy counts once.
  const doubled = makeBench(makeCluster(34), uncached);
  doubled.cluster.faults.doubleShare = 1;
  assert.deepEqual(await write(doubled, 0, wide), { ok: true });
  assertStoredTwice(doubled, wide);
  assert.ok(bytesOf(await read(doubled, 0, wide.length)).equals(wide));
});
