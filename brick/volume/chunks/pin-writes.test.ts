import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../host/prng.ts";
import { grainBytes, KiB } from "../../sizes.ts";
import {
  type Bench,
  holdersOf,
  makeBench,
  makeCluster,
  uncached,
  write,
} from "../testing/gateway-bench.ts";

/** Writes to a volume with a home (brick/cluster/pins.ts), through a gateway on another brick. */

const home = 4;
const prng = new Prng(9);
const newBytes = (lengthBytes = grainBytes) => prng.fill(Buffer.alloc(lengthBytes));

function benchWithHome(seed: number): Bench {
  return makeBench(makeCluster(seed, { home, copies: 2 }), uncached);
}

test("the home takes one of the copies of every chunk, large or small", async () => {
  const bench = benchWithHome(1);
  for (let at = 0; at < 60; at += 1) {
    const bytes = newBytes(at % 2 === 0 ? grainBytes : 4 * KiB);
    assert.deepEqual(await write(bench, at * grainBytes, bytes), { ok: true });
    const holders = holdersOf(bench, bytes);
    assert.ok(holders.includes(home), `${bytes.length} bytes are on ${holders}`);
    if (bytes.length === grainBytes) assert.equal(holders.length, 2);
  }
});

test("a write waits for a home that is slow, but not for one that is down", async () => {
  const bench = benchWithHome(2);
  const { cluster, gateway } = bench;
  cluster.brick(home).frozen = true;
  const bytes = newBytes();
  let isDone = false;
  const done = gateway.write(0, [bytes]).finally(() => {
    isDone = true;
  });
  await cluster.time.run(1_000);
  assert.equal(isDone, false);
  cluster.kill(home);
  assert.deepEqual(await cluster.time.until(done), { ok: true });
  const others = holdersOf(bench, bytes).filter((brick) => brick !== home);
  assert.equal(others.length, 2);
});

test("a write does not wait for a home without room", async () => {
  const bench = benchWithHome(3);
  const { cluster } = bench;
  cluster.brick(home).full = true;
  for (const isKnown of [false, true]) {
    if (isKnown) cluster.setBrick(home, { full: true });
    const bytes = newBytes();
    const sinceMs = cluster.time.nowMs;
    assert.deepEqual(await write(bench, 0, bytes), { ok: true });
    assert.ok(cluster.time.nowMs - sinceMs < 100, "at once");
    const holders = holdersOf(bench, bytes);
    assert.ok(holders.length === 2 && !holders.includes(home), `${holders}`);
  }
});
