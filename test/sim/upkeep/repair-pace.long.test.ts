import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkBytesMax } from "../../../brick/chunk/key.ts";
import { brickOf, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { decodeChunkCopy } from "../../../brick/upkeep/repair/copy-messages.ts";
import { messageType } from "../../formats/message-table.ts";
import { measureRepair } from "../scaling/repair-run.ts";
import { type SimCluster, slowCopies } from "../sim-cluster.ts";
import {
  extentsOf,
  hasTwoCopies,
  isRepairIdle,
  repairCounters,
  startWithData,
} from "../testing/replication.ts";

/** A plausible speed for disks and for the link between two bricks. */
const hardwareBytesPerSecond = 120 * MiB;

/** What one step copies at the rate of the slow tests, 2 MiB/s. */
const stepBytes = 128 * KiB + chunkBytesMax;

function modelHardware(cluster: SimCluster): void {
  const { world } = cluster;
  const bricks = [...cluster.nodes.keys()];
  world.network.setAll(bricks, { bytesPerSecond: hardwareBytesPerSecond });
  for (const brick of bricks) {
    world.machine(brick).disk.dials.bytesPerSecond = hardwareBytesPerSecond;
  }
}

/** Runs eight writers with short pauses until `until` holds, and returns their latencies. */
async function writeLatencies(
  cluster: SimCluster,
  through: BrickNumber,
  until: () => boolean,
): Promise<number[]> {
  const { world } = cluster;
  const prng = new Prng(9);
  const tookMs: number[] = [];
  const writer = async (offsetBytes: number) => {
    while (!until()) {
      const beganMs = world.clock.nowMs;
      const data = prng.fill(Buffer.alloc(prng.pick([4 * KiB, 16 * KiB, 64 * KiB])));
      const done = await cluster.volumeAt(through)!.write(offsetBytes, [data]);
      assert.deepEqual(done, { ok: true });
      tookMs.push(world.clock.nowMs - beganMs);
      await new Promise<void>((resolve) => world.after(prng.unit() * 4, resolve));
    }
  };
  // The test data leaves every 80th grain unwritten, so the writers use those grains.
  const writers = Array.from({ length: 8 }, (_, at) => writer((at * 80 + 79) * grainBytes));
  await world.complete(Promise.all(writers), 600_000);
  return tookMs;
}

function percentile(values: readonly number[], share: number): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.floor(sorted.length * share)]!;
}

async function lose(cluster: SimCluster, brick: BrickNumber): Promise<void> {
  await cluster.takeDown(brick);
  await cluster.submit({ type: "brickFailed", number: brick });
}

test("rebuilding a lost brick at most doubles the p99 write latency", async () => {
  const cluster = await startWithData();
  await cluster.disk.fill(1600);
  modelHardware(cluster);
  const dead = cluster.nonVoter;
  await cluster.takeDown(dead);
  // By now the views have settled, and no more chunks are copied.
  await cluster.run(90_000);
  const endMs = cluster.world.clock.nowMs + 5000;
  const before = await writeLatencies(cluster, 1, () => cluster.world.clock.nowMs >= endMs);
  assert.equal(cluster.copiedBytes, 0);
  await cluster.submit({ type: "brickFailed", number: dead });
  const during = await writeLatencies(cluster, 1, () => isRepairIdle(cluster));
  const { repairBytes } = repairCounters(cluster);
  assert.ok(repairBytes > 20 * MiB, `${repairBytes} bytes`);
  assert.ok(before.length > 1000 && during.length > 200, `${before.length}, ${during.length}`);
  const [p99Before, p99During] = [percentile(before, 0.99), percentile(during, 0.99)];
  assert.ok(p99During <= 2 * p99Before, `p99 ${p99Before} ms before, ${p99During} ms during`);
});

test("on an idle cluster, repair runs at the speed of the disks, also in small chunks", async () => {
  const [large, small] = [
    await measureRepair(1, 64 * KiB, 1024),
    await measureRepair(1, 4 * KiB, 4096),
  ];
  assert.ok(large.bytesPerSecond >= 100 * MiB, `${large.bytesPerSecond} bytes a second`);
  assert.ok(small.bytesPerSecond >= 30 * MiB, `${small.bytesPerSecond} bytes a second`);
  for (const { messagesPerChunk } of [large, small]) {
    assert.ok(messagesPerChunk < 1, `${messagesPerChunk} messages a chunk`);
  }
});

test("while hosts are busy, a larger share of time makes a rebuild faster", async () => {
  const rebuildMs = async (backgroundPercent: number) => {
    const cluster = await startWithData();
    await cluster.disk.fill(1600);
    modelHardware(cluster);
    await cluster.submit({ type: "setSettings", backgroundPercent });
    await lose(cluster, cluster.nonVoter);
    await writeLatencies(cluster, 1, () => cluster.copiedBytes > 12 * MiB);
    const sinceMs = cluster.world.clock.nowMs;
    await writeLatencies(cluster, 1, () => cluster.copiedBytes > 24 * MiB);
    return cluster.world.clock.nowMs - sinceMs;
  };
  const [slowMs, fastMs] = [await rebuildMs(10), await rebuildMs(50)];
  assert.ok(slowMs > 3 * fastMs, `${slowMs} ms at 10 %, ${fastMs} ms at 50 %`);
});

test("a brick counts as lost after the time that the operator has set", async () => {
  const cluster = await startWithData();
  await cluster.submit({ type: "setSettings", lostAfterSeconds: 600 });
  const dead = cluster.nonVoter;
  await cluster.takeDown(dead);
  await cluster.run(590_000);
  assert.equal(brickOf(cluster.state, dead)!.status, "down");
  assert.equal(cluster.copiedBytes, 0);
  await cluster.run(20_000);
  assert.equal(brickOf(cluster.state, dead)!.status, "failed");
});

test("a reboot of five minutes does not copy the map to another brick", async () => {
  const cluster = await startWithData({ bricks: 3 });
  const { shards } = cluster.state;
  const used = [...new Set(extentsOf(cluster).map(({ replica }) => replica.shard))];
  await cluster.takeDown(shards[used[0]!]!.members.find((brick) => brick !== 1)!);
  await cluster.run(5 * 60_000);
  for (const number of used) {
    const { members, candidates, transfer } = cluster.state.shards[number]!;
    assert.deepEqual([members.length, candidates.length, transfer], [1, 1, false]);
  }
});

test("no brick receives repair copies faster than the rate limit", async () => {
  const copyBytesPerSecondMax = 2 * MiB;
  const cluster = await startWithData({ copyBytesPerSecondMax });
  await cluster.disk.fill(400);
  await lose(cluster, cluster.nonVoter);
  const seen = new Map<BrickNumber, { atMs: number; bytes: number }[]>();
  while (!isRepairIdle(cluster)) {
    for (const { number, store } of cluster.nodes.values()) {
      const samples = seen.get(number) ?? [];
      samples.push({ atMs: cluster.world.clock.nowMs, bytes: store.counters.chunkBytesWritten });
      seen.set(number, samples);
    }
    await cluster.run(20);
  }
  let most = 0;
  for (const samples of seen.values()) {
    for (const [from, first] of samples.entries()) {
      for (const last of samples.slice(from + 1)) {
        const seconds = (last.atMs - first.atMs) / 1000;
        const budget = copyBytesPerSecondMax * seconds + 2 * stepBytes;
        assert.ok(last.bytes - first.bytes <= budget + chunkBytesMax);
        most = Math.max(most, last.bytes - first.bytes);
      }
    }
  }
  assert.ok(most > 3 * MiB, `${most} bytes at most`);
  await cluster.disk.verify();
});

test("the map names no copy that a slow brick has put off", async () => {
  const cluster = await startWithData({ copyBytesPerSecondMax: slowCopies });
  await cluster.disk.fill(100);
  const { nodes, world } = cluster;
  await lose(cluster, cluster.nonVoter);
  while (!isRepairIdle(cluster)) {
    for (const { key, holders } of extentsOf(cluster)) {
      for (const brick of holders) assert.notEqual(nodes.get(brick)?.store.chunks.has(key), false);
    }
    await world.runFor(100);
  }
  await cluster.disk.verify();
});

test("chunks with one copy left are copied before those with two", async () => {
  const cluster = await startWithData({ bricks: 7, copies: 3 });
  await cluster.disk.fill(200);
  const [first, second] = Object.values(cluster.state.bricks).filter(({ voter }) => !voter);
  const lost = [first!.number, second!.number];
  const left = new Map<string, number>();
  for (const { key, holders } of extentsOf(cluster)) {
    const living = holders.filter((brick) => !lost.includes(brick)).length;
    left.set(key.toString("hex"), living);
  }
  for (const brick of lost) await cluster.takeDown(brick);
  await cluster.run(90_000);
  const asked = new Map<BrickNumber, number[]>();
  cluster.world.network.filter = (from, _to, { type, reply, body }) => {
    if (type === messageType.chunkCopy && !reply) {
      const { chunks } = decodeChunkCopy(Buffer.concat(body as Buffer[]))!;
      const living = chunks.map(({ key }) => left.get(key.toString("hex"))!);
      asked.set(from, [...(asked.get(from) ?? []), ...living]);
    }
    return true;
  };
  // Declare both bricks failed at once, as the Raft leader does when two bricks are lost.
  const { control } = cluster.anyNode()!;
  const given = lost.map((number) => control.submit({ type: "brickFailed", number }));
  await cluster.world.complete(Promise.all(given));
  await cluster.poll(() => isRepairIdle(cluster) && hasTwoCopies(cluster), 300_000);
  let both = 0;
  for (const order of asked.values()) {
    const firstWithTwo = order.indexOf(2);
    const lastWithOne = order.lastIndexOf(1);
    if (firstWithTwo < 0 || lastWithOne < 0) continue;
    both += 1;
    // Allow a few copies out of order: for a moment, only one of the bricks was known as lost.
    assert.ok(
      firstWithTwo > lastWithOne || order.slice(firstWithTwo).filter((n) => n === 1).length <= 8,
      String(order),
    );
  }
  // One brick leads all shards of the volume, so it requests all copies.
  assert.equal(both, 1, "no primary had both kinds");
});

test("repair resumes without starting over when a primary or the leader crashes", async () => {
  const copyBytesPerSecondMax = 2 * MiB;
  const cluster = await startWithData({ bricks: 6, copyBytesPerSecondMax });
  await cluster.disk.fill(400);
  const dead = cluster.nonVoter;
  let missingBytes = 0;
  for (const { key, holders, chunkSectors } of extentsOf(cluster)) {
    assert.ok(key.length > 0);
    if (holders.includes(dead)) missingBytes += chunkSectors * 512;
  }
  await lose(cluster, dead);
  await cluster.until(() => cluster.copiedBytes > missingBytes / 8, 120_000);
  // Crash the primary of most shards, which makes most copies, and then the Raft leader.
  const leads = (brick: BrickNumber) =>
    cluster.state.shards.filter(({ primary }) => primary === brick).length;
  const busiest = [...cluster.nodes.keys()].sort((a, b) => leads(b) - leads(a))[0]!;
  const leader = cluster.anyNode()!.control.leader();
  for (const brick of new Set([busiest, leader])) {
    assert.ok(!isRepairIdle(cluster));
    await cluster.takeDown(brick);
    cluster.start(brick);
    await cluster.until(
      () => cluster.nodes.has(brick) && isReachable(brickOf(cluster.state, brick)),
    );
  }
  await cluster.poll(() => isRepairIdle(cluster) && hasTwoCopies(cluster), 300_000);
  // Copies in flight when a brick died may have been made twice.
  const onTheWay = 2 * 2 * 8 * chunkBytesMax;
  const most = missingBytes + onTheWay;
  assert.ok(cluster.copiedBytes <= most, `${cluster.copiedBytes} bytes copied; ${most} at most`);
  await cluster.disk.verify({ through: busiest });
});
