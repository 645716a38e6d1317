import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkBytesMax } from "../../../brick/chunk/key.ts";
import { brickOf, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { decodeChunkCopy } from "../../../brick/upkeep/repair/copy-messages.ts";
import { defaultTiming } from "../../../control/membership/membership.ts";
import { messageType } from "../../formats/message-table.ts";
import { measureRepair } from "../scaling/repair-run.ts";
import { slowCopies } from "../sim-cluster.ts";
import { RepairScene } from "../testing/repair-scene.ts";

/** A plausible speed for disks and for the link between two bricks. */
const hardwareBytesPerSecond = 120 * MiB;

/** What one step copies at the rate of the slow tests, 2 MiB/s. */
const stepBytes = 128 * KiB + chunkBytesMax;

function modelHardware({ cluster }: RepairScene): void {
  const { world } = cluster;
  const bricks = [...cluster.nodes.keys()];
  world.network.setAll(bricks, { bytesPerSecond: hardwareBytesPerSecond });
  for (const brick of bricks) {
    world.machine(brick).disk.dials.bytesPerSecond = hardwareBytesPerSecond;
  }
}

/** Runs eight writers with short pauses until `until` holds, and returns their latencies. */
async function writeLatencies(
  scene: RepairScene,
  through: BrickNumber,
  until: () => boolean,
): Promise<number[]> {
  const { world } = scene.cluster;
  const prng = new Prng(9);
  const tookMs: number[] = [];
  const writer = async (offsetBytes: number) => {
    while (!until()) {
      const beganMs = world.clock.nowMs;
      const data = prng.fill(Buffer.alloc(prng.pick([4 * KiB, 16 * KiB, 64 * KiB])));
      const done = await scene.cluster.volumeAt(through)!.write(offsetBytes, [data]);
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

async function lose(scene: RepairScene, brick: BrickNumber): Promise<void> {
  await scene.crashForGood(brick);
  await scene.cluster.submit({ type: "brickFailed", number: brick });
}

test("rebuilding a lost brick at most doubles the p99 write latency", async () => {
  const scene = new RepairScene(21, { bricks: 4 });
  await scene.begin();
  await scene.fill(1, 1600);
  modelHardware(scene);
  const { cluster } = scene;
  const dead = scene.nonVoter();
  await scene.crashForGood(dead);
  // By now the views have settled, and no more chunks are copied.
  await cluster.world.runFor(90_000);
  const endMs = cluster.world.clock.nowMs + 5000;
  const before = await writeLatencies(scene, 1, () => cluster.world.clock.nowMs >= endMs);
  assert.equal(cluster.copiedBytes, 0);
  await cluster.submit({ type: "brickFailed", number: dead });
  const during = await writeLatencies(scene, 1, () => scene.isEmptied());
  const { repairBytes } = scene.counters();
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
    const scene = new RepairScene(27, { bricks: 4 });
    await scene.begin();
    await scene.fill(1, 800);
    modelHardware(scene);
    await scene.cluster.submit({ type: "setSettings", backgroundPercent });
    await lose(scene, scene.nonVoter());
    const { cluster } = scene;
    await writeLatencies(scene, 1, () => cluster.copiedBytes > MiB);
    const sinceMs = cluster.world.clock.nowMs;
    await writeLatencies(scene, 1, () => cluster.copiedBytes > 9 * MiB);
    return cluster.world.clock.nowMs - sinceMs;
  };
  const [slowMs, fastMs] = [await rebuildMs(10), await rebuildMs(50)];
  assert.ok(slowMs > 3 * fastMs, `${slowMs} ms at 10 %, ${fastMs} ms at 50 %`);
});

test("a brick counts as lost after the time that the operator has set", async () => {
  const scene = new RepairScene(28, { bricks: 4, timing: defaultTiming });
  await scene.begin();
  await scene.cluster.submit({ type: "setSettings", lostAfterSeconds: 600 });
  const dead = scene.nonVoter();
  await scene.crashForGood(dead);
  await scene.cluster.world.runFor(590_000);
  assert.equal(brickOf(scene.state, dead)!.status, "down");
  await scene.cluster.world.runFor(20_000);
  assert.equal(brickOf(scene.state, dead)!.status, "failed");
});

test("a reboot of five minutes does not copy the map to another brick", async () => {
  const scene = new RepairScene(26, { bricks: 3, timing: defaultTiming });
  await scene.begin();
  const { shards } = scene.state;
  const used = [...new Set([...scene.extents()].map(({ replica }) => replica.shard))];
  await scene.crashForGood(shards[used[0]!]!.members.find((brick) => brick !== 1)!);
  await scene.cluster.world.runFor(5 * 60_000);
  for (const number of used) {
    const { members, candidates, transfer } = scene.state.shards[number]!;
    assert.deepEqual([members.length, candidates.length, transfer], [1, 1, false]);
  }
});

test("no brick receives repair copies faster than the rate limit", async () => {
  const copyBytesPerSecondMax = 2 * MiB;
  const scene = new RepairScene(22, { bricks: 4, copyBytesPerSecondMax });
  await scene.begin();
  await scene.fill(1, 400);
  const { cluster } = scene;
  await lose(scene, scene.nonVoter());
  const seen = new Map<BrickNumber, { atMs: number; bytes: number }[]>();
  while (!scene.isEmptied()) {
    for (const { number, store } of cluster.nodes.values()) {
      const samples = seen.get(number) ?? [];
      samples.push({ atMs: cluster.world.clock.nowMs, bytes: store.counters.chunkBytesWritten });
      seen.set(number, samples);
    }
    await cluster.world.runFor(20);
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
  await scene.readBack(1);
});

test("the map names no copy that a slow brick has put off", async () => {
  const scene = new RepairScene(29, { bricks: 4, copyBytesPerSecondMax: slowCopies });
  await scene.begin();
  await scene.fill(1, 100);
  const { nodes, world } = scene.cluster;
  await lose(scene, scene.nonVoter());
  while (!scene.isEmptied()) {
    for (const { key, holders } of scene.extents()) {
      for (const brick of holders) assert.notEqual(nodes.get(brick)?.store.chunks.has(key), false);
    }
    await world.runFor(100);
  }
  await scene.readBack(1);
});

test("chunks with one copy left are copied before those with two", async () => {
  const scene = new RepairScene(23, { bricks: 7, copies: 3 });
  await scene.begin();
  await scene.fill(1, 200);
  const { cluster } = scene;
  const [first, second] = Object.values(scene.state.bricks).filter(({ voter }) => !voter);
  const lost = [first!.number, second!.number];
  const left = new Map<string, number>();
  for (const { key, holders } of scene.extents()) {
    const living = holders.filter((brick) => !lost.includes(brick)).length;
    left.set(key.toString("hex"), living);
  }
  for (const brick of lost) await scene.crashForGood(brick);
  await cluster.world.runFor(90_000);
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
  await cluster.world.runUntil(() => scene.isEmptied() && scene.isInOrder(), 300_000);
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
  const scene = new RepairScene(24, { bricks: 6, copyBytesPerSecondMax });
  await scene.begin();
  await scene.fill(1, 400);
  const { cluster } = scene;
  const dead = scene.nonVoter();
  let missingBytes = 0;
  for (const { key, holders, chunkSectors } of scene.extents()) {
    assert.ok(key.length > 0);
    if (holders.includes(dead)) missingBytes += chunkSectors * 512;
  }
  await lose(scene, dead);
  await cluster.world.runUntil(() => cluster.copiedBytes > missingBytes / 8, 120_000);
  // Crash the primary of most shards, which makes most copies, and then the Raft leader.
  const leads = (brick: BrickNumber) =>
    scene.state.shards.filter(({ primary }) => primary === brick).length;
  const busiest = [...cluster.nodes.keys()].sort((a, b) => leads(b) - leads(a))[0]!;
  const leader = cluster.anyNode()!.control.leader();
  for (const brick of new Set([busiest, leader])) {
    assert.ok(!scene.isEmptied());
    cluster.crash(brick);
    await cluster.world.runUntil(() => !isReachable(brickOf(scene.state, brick)));
    cluster.start(brick);
    await cluster.world.runUntil(
      () => cluster.nodes.has(brick) && isReachable(brickOf(scene.state, brick)),
    );
  }
  await cluster.world.runUntil(() => scene.isEmptied() && scene.isInOrder(), 300_000);
  // Copies in flight when a brick died may have been made twice.
  const onTheWay = 2 * 2 * 8 * chunkBytesMax;
  const most = missingBytes + onTheWay;
  assert.ok(cluster.copiedBytes <= most, `${cluster.copiedBytes} bytes copied; ${most} at most`);
  await scene.readBack(busiest);
});
