import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type Bench,
  holdersOf,
  makeBench,
  makeCluster,
  uncached,
  write,
} from "../../../test/testing/volume/gateway-bench.ts";
import { Prng } from "../../platform/prng.ts";
import { grainBytes, KiB } from "../../sizes.ts";

/**
 * Writes to a volume with a pinned copy (brick/cluster/placement/pins.ts), from another brick's
 * gateway.
 */

const pin = 4;
const prng = new Prng(9);
const newBytes = (lengthBytes = grainBytes) => prng.fill(Buffer.alloc(lengthBytes));

function benchWithPin(seed: number): Bench {
  return makeBench(makeCluster(seed, { pin, copies: 2 }), uncached);
}

test("the pinned brick takes one of the copies of every chunk, large or small", async () => {
  const bench = benchWithPin(1);
  for (let at = 0; at < 60; at += 1) {
    const bytes = newBytes(at % 2 === 0 ? grainBytes : 4 * KiB);
    assert.deepEqual(await write(bench, at * grainBytes, bytes), { ok: true });
    const holders = holdersOf(bench, bytes);
    assert.ok(holders.includes(pin), `${bytes.length} bytes are on ${holders}`);
    if (bytes.length === grainBytes) assert.equal(holders.length, 2);
  }
});

test("a write waits for a pinned brick that is slow, but not for one that is down", async () => {
  const bench = benchWithPin(2);
  const { cluster, gateway } = bench;
  cluster.brick(pin).frozen = true;
  const bytes = newBytes();
  let isDone = false;
  const done = gateway.write(0, [bytes]).finally(() => {
    isDone = true;
  });
  await cluster.time.run(1_000);
  assert.equal(isDone, false);
  cluster.kill(pin);
  assert.deepEqual(await cluster.time.until(done), { ok: true });
  const others = holdersOf(bench, bytes).filter((brick) => brick !== pin);
  assert.equal(others.length, 2);
});

test("a write does not wait for a pinned brick without space", async () => {
  const bench = benchWithPin(3);
  const { cluster } = bench;
  cluster.brick(pin).full = true;
  for (const isKnown of [false, true]) {
    if (isKnown) cluster.setBrick(pin, { full: true });
    const bytes = newBytes();
    const sinceMs = cluster.time.nowMs;
    assert.deepEqual(await write(bench, 0, bytes), { ok: true });
    assert.ok(cluster.time.nowMs - sinceMs < 100, "at once");
    const holders = holdersOf(bench, bytes);
    assert.ok(holders.length === 2 && !holders.includes(pin), `${holders}`);
  }
});
