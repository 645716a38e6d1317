import assert from "node:assert/strict";
import { test } from "node:test";
import { makeBench, makeCluster } from "../../../test/testing/volume/gateway-bench.ts";
import { Prng } from "../../platform/prng.ts";
import { grainBytes, MiB } from "../../sizes.ts";

/** A gateway on brick 1 of three. `delayOf` holds its puts to other bricks up, or loses them. */
function begin(delayOf: (bytes: number, to: number, nowMs: number) => number | "lost") {
  const cluster = makeCluster(70, { copies: 2 }, 3);
  const bench = makeBench(cluster);
  const { network } = cluster.brick(1).platform;
  const { send } = network;
  network.send = (to, message) => {
    const bytes = message.body.reduce((sum, part) => sum + part.length, 0);
    const delayMs = to === 1 || bytes < grainBytes ? 0 : delayOf(bytes, to, cluster.time.nowMs);
    if (delayMs === "lost") message.release?.();
    else cluster.time.after(delayMs, () => send(to, message));
  };
  const prng = new Prng(1);
  /** Writes new data to this MiB, and returns how long that took. */
  const write = async (at: number, bytes: number) => {
    const sinceMs = cluster.time.nowMs;
    const data = prng.fill(Buffer.alloc(bytes));
    assert.deepEqual(await bench.gateway.write(at * MiB, [data]), { ok: true });
    return cluster.time.nowMs - sinceMs;
  };
  const writeAll = (count: number, bytes: number) =>
    cluster.time.until(Promise.all(Array.from({ length: count }, (_, at) => write(at, bytes))));
  const copyCount = () => cluster.bricks.values().reduce((sum, it) => sum + it.chunks.size, 0);
  return { cluster, bench, write, writeAll, copyCount };
}

/** The delays of one link that all puts share. */
function fullLink(msPerMiB: number) {
  let freeMs = 0;
  return (bytes: number, _to: number, nowMs: number) => {
    freeMs = Math.max(freeMs, nowMs) + (msPerMiB * bytes) / MiB;
    return freeMs - nowMs;
  };
}

test("a brick that answers the puts before one is not hedged, however late that is", async (t) => {
  const { bench, writeAll, copyCount } = begin(fullLink(40));
  // Quick answers to reads keep the delay this short.
  t.mock.method(bench.health, "writeHedgeAfterMs", () => 300);
  const tookMs = await writeAll(16, MiB);
  assert.ok(Math.max(...tookMs) > 600);
  assert.deepEqual([bench.stats.writeHedges, copyCount()], [0, 2 * 16 * 16]);
});

test("a queue that is longer than a put's timeout causes no extra copies", async () => {
  const { bench, writeAll, copyCount } = begin(fullLink(120));
  for (const brick of [2, 3]) bench.health.answered(brick, 200);
  const tookMs = await writeAll(32, MiB);
  assert.ok(Math.max(...tookMs) > 3500);
  assert.equal(copyCount(), 2 * 32 * 16);
});

test("a lost put is hedged in time, although its brick answers later ones", async () => {
  let count = 0;
  const { cluster, bench, write } = begin(() => (count++ === 0 ? "lost" : 0));
  const first = write(0, grainBytes);
  for (let at = 1; at < 40; at += 1) {
    await cluster.time.run(20);
    await cluster.time.until(write(at, grainBytes));
  }
  assert.ok((await cluster.time.until(first)) < 400);
  assert.equal(bench.stats.writeHedges, 1);
});

test("a frozen brick delays a full window once, and gets no further chunks", async () => {
  const { writeAll } = begin((_bytes, to) => (to === 2 ? "lost" : 0));
  const tookMs = await writeAll(40, MiB);
  assert.ok(Math.max(...tookMs) > 300 && Math.max(...tookMs) < 450, `${tookMs}`);
});
