import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import type { Volume } from "../../../brick/volume/volume.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { SimCluster, type SimClusterOptions } from "../sim-cluster.ts";

/**
 * A rebuild beside hosts, on cheap links and disks. All times are simulated, all settings are the
 * defaults, and the bounds are those of docs/internals/copies.md.
 */

const linkBytesPerSecond = 117e6;
const disks = {
  ssd: { readMs: [0.08, 0.12], syncMs: [1.8, 2.2], bytesPerSecond: 420e6 },
  hdd: { readMs: [5, 9], syncMs: [7, 9], bytesPerSecond: 160e6 },
} as const;
const dataBytes = 64 * MiB;

/** Each of `depth` workers sends a command every `periodMs`, or as soon as it can. */
interface Load {
  readonly depth: number;
  readonly periodMs: number;
  send(volume: Volume, prng: Prng): Promise<{ ok: boolean }>;
}

function write(volume: Volume, prng: Prng, bytes: number) {
  const offsetBytes = dataBytes + Math.floor(prng.unit() * 128) * MiB;
  return volume.write(offsetBytes, [prng.fill(Buffer.alloc(bytes))]);
}

function read(volume: Volume, prng: Prng) {
  return volume.read(Math.floor((prng.unit() * dataBytes) / grainBytes) * grainBytes, 8 * KiB);
}

function guest(commandsPerSecond: number): Load {
  const send: Load["send"] = (volume, prng) =>
    prng.unit() < 0.7 ? read(volume, prng) : write(volume, prng, 8 * KiB);
  return { depth: 16, periodMs: 16_000 / commandsPerSecond, send };
}

const bulkWriter: Load = { depth: 8, periodMs: 0, send: (...args) => write(...args, MiB) };

/** Writes a volume through brick 1, and takes the last brick down. */
async function startDegraded(kind: keyof typeof disks, options: SimClusterOptions = {}) {
  const { bricks = 3 } = options;
  const deviceClasses = Array.from({ length: bricks }, () => kind);
  const cluster = await SimCluster.start({ deviceClasses, ...options });
  const prng = new Prng(1);
  const volume = await cluster.disk.open(1);
  for (let at = 0; at < dataBytes; at += MiB) {
    assert.ok((await cluster.world.complete(volume.write(at, [prng.fill(Buffer.alloc(MiB))]))).ok);
  }
  await cluster.takeDown(bricks);
  await cluster.run(90_000);
  const living = [...cluster.nodes.keys()];
  cluster.world.network.setAll(living, { bytesPerSecond: linkBytesPerSecond });
  for (const brick of living) Object.assign(cluster.world.machine(brick).disk.dials, disks[kind]);
  return cluster;
}

/** Measures a load for `spanMs`, and again for at most that long while the brick is rebuilt. */
async function rebuildBeside(cluster: SimCluster, lost: BrickNumber, load: Load, spanMs: number) {
  const { world } = cluster;
  const prng = new Prng(2);
  const tookMs: number[] = [];
  let sentCount = 0;
  let isOver = false;
  const workers = Array.from({ length: load.depth }, async (_, nth) => {
    let nextMs = world.clock.nowMs + (nth * load.periodMs) / load.depth;
    while (!isOver) {
      const waitMs = Math.max(0, nextMs - world.clock.nowMs);
      await new Promise<void>((resolve) => world.after(waitMs, resolve));
      const sentMs = world.clock.nowMs;
      nextMs = sentMs + load.periodMs;
      sentCount += 1;
      assert.ok((await load.send(cluster.volumeAt(1)!, prng)).ok);
      tookMs.push(world.clock.nowMs - sentMs);
    }
  });
  const measure = async (isDone: () => boolean) => {
    const [fromMs, fromCount, fromBytes] = [world.clock.nowMs, tookMs.length, cluster.copiedBytes];
    const fromSent = sentCount;
    await cluster.until(() => isDone() || world.clock.nowMs >= fromMs + spanMs);
    const seconds = (world.clock.nowMs - fromMs) / 1000;
    const times = tookMs.slice(fromCount).sort((a, b) => a - b);
    return {
      rate: (sentCount - fromSent) / seconds,
      p99Ms: times[Math.floor(0.99 * times.length)]!,
      linkShare: (cluster.copiedBytes - fromBytes) / seconds / linkBytesPerSecond,
    };
  };
  await cluster.run(spanMs / 4);
  const before = await measure(() => false);
  const lostBytes = dataBytes / cluster.nodes.size;
  await cluster.submit({ type: "brickFailed", number: lost });
  await cluster.until(() => cluster.copiedBytes > 0);
  const during = await measure(() => cluster.copiedBytes > 0.8 * lostBytes);
  isOver = true;
  await world.complete(Promise.all(workers));
  const text = JSON.stringify({ before, during });
  return { ...during, keptShare: during.rate / before.rate, text };
}

test("a rebuild takes most of a link that a modest guest leaves", async () => {
  const result = await rebuildBeside(await startDegraded("ssd"), 3, guest(1000), 400);
  assert.ok(result.linkShare >= 0.6 && result.keptShare >= 0.95, result.text);
  assert.ok(result.p99Ms <= 30, result.text);
});

test("on spinning disks, a rebuild also takes what a modest guest leaves", async () => {
  const result = await rebuildBeside(await startDegraded("hdd"), 3, guest(100), 2000);
  // The limit is the receiver's disk, whose commits take 30 ms and more.
  assert.ok(result.linkShare >= 0.25 && result.keptShare >= 0.95, result.text);
  assert.ok(result.p99Ms <= 150, result.text);
});

releaseTest("a rebuild yields to hosts that fill the link, and still makes progress", async () => {
  const result = await rebuildBeside(await startDegraded("ssd"), 3, bulkWriter, 1200);
  assert.ok(result.keptShare >= 0.9 && result.linkShare > 0, result.text);
});

releaseTest(
  "a host that waits for each write loses little more than the share of time",
  async () => {
    const loneWriter: Load = { depth: 1, periodMs: 0, send: (...args) => write(...args, 8 * KiB) };
    const result = await rebuildBeside(await startDegraded("ssd"), 3, loneWriter, 2000);
    assert.ok(result.keptShare >= 0.85 && result.linkShare >= 0.05, result.text);
  },
);

releaseTest("many receivers together keep no long queue at a source's disk", async () => {
  const cluster = await startDegraded("ssd", { bricks: 8 });
  // The gateway's brick has a copy of every chunk, so it is the only source.
  cluster.world.machine(1).disk.dials.bytesPerSecond = 60e6;
  const reader = { ...guest(500), send: read };
  const result = await rebuildBeside(cluster, 8, reader, 1000);
  assert.ok(result.p99Ms <= 30 && result.linkShare >= 0.1, result.text);
});
