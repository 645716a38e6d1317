import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes } from "../../../brick/sizes.ts";
import { pinnedCopyOf } from "../../../control/health/volumes/pinned-copy.ts";
import { brickStats } from "../../../control/node/brick-stats.ts";
import { sized } from "../../tiers/run-size.ts";
import { missingOnPin } from "../engine/copies.ts";
import {
  SimCluster,
  type SimClusterOptions,
  slowCopies,
  someSeeds,
  volumeName,
} from "../sim-cluster.ts";
import { extentsOf, hasLeftViews, startWithData } from "../testing/replication.ts";
import { RescueLoad, untilJoined } from "../testing/rescue-load.ts";

/**
 * A volume with a pinned copy can be rescued from that one disk (brick/cluster/placement/pins.ts).
 */

const timing = { transferAfterMs: 1_000, stableAfterMs: 1_000 };
const completeMsMax = 300_000;

const pin = 4;
const writeCount = sized({ gate: 30, release: 100 });

/** The state of the pinned copy, as `endisk volume show` reports it. */
function pinnedCopy(cluster: SimCluster) {
  const { nodes } = cluster;
  const stats = new Map([...nodes].map(([number, node]) => [number, brickStats(node)]));
  return pinnedCopyOf({ state: cluster.state, stats }, cluster.state.volumes[volumeName]!)!;
}

function untilComplete(cluster: SimCluster): Promise<void> {
  return cluster.poll(() => pinnedCopy(cluster).complete, completeMsMax);
}

/** A volume in use, whose pinned copy is complete. */
async function startPinned(options: SimClusterOptions = {}) {
  const cluster = await SimCluster.start({ bricks: 4, timing, ...options });
  const load = new RescueLoad(cluster);
  await load.written(writeCount);
  await cluster.submit({ type: "pinVolume", name: volumeName, brick: pin });
  await untilComplete(cluster);
  return { cluster, load };
}

/** Stops the pinned brick and waits until its shards are fully replicated without it. */
async function replacePin(cluster: SimCluster): Promise<void> {
  await cluster.takeDown(pin);
  const isWhole = () => {
    const { shards, volumes } = cluster.state;
    return volumes[volumeName]!.shards.every((number) => {
      const { members, candidates, chain } = shards[number]!;
      const isSettled = candidates.length === 0 && chain.length === 0;
      return isSettled && members.length === 2 && !members.includes(pin);
    });
  };
  await cluster.until(isWhole, completeMsMax);
}

function isCopyingIn(cluster: SimCluster): boolean {
  return [...cluster.nodes.values()].some(({ repair }) => repair.bytesPerSecond("pin") > 0);
}

for (const seed of someSeeds(3)) {
  test(`the pinned brick's disk has every acknowledged sector, seed ${seed}`, async () => {
    const { cluster, load } = await startPinned({ seed });
    await cluster.run(1_000 + 37 * seed);
    load.end();
    await load.rescue([pin]);
    load.check();
  });
}

test("a newly pinned brick fetches the existing data, and surplus copies are dropped", async () => {
  const cluster = await startWithData({ gcEveryMs: 500 });
  await cluster.disk.fill(60);
  const isCopying = () => isCopyingIn(cluster);
  await cluster.submit({ type: "pinVolume", name: volumeName, brick: pin });
  await cluster.until(isCopying, completeMsMax);
  await cluster.poll(() => missingOnPin(cluster) === null, completeMsMax);
  assert.ok(cluster.fetchedBytes > 0);
  await cluster.run(1000);
  assert.ok(
    !isCopying(),
    "the next pinned brick would seem to get its copy at the speed of this one",
  );
  const isTrimmed = () => {
    const all = extentsOf(cluster);
    assert.ok(all.every(({ holders }) => holders.includes(pin) && holders.length >= 2));
    return all.every(({ holders }) => holders.length === 2);
  };
  await cluster.until(isTrimmed, completeMsMax);
  assert.equal(cluster.copiedBytes, 0);
  await cluster.disk.verify({ through: pin });
});

test("a pinned brick that was down for long learns what was unmapped meanwhile", async () => {
  const cluster = await startWithData({ timing });
  const isOnPin = () => missingOnPin(cluster) === null;
  await cluster.submit({ type: "pinVolume", name: volumeName, brick: pin });
  await cluster.poll(isOnPin, completeMsMax);
  await cluster.takeDown(pin);
  await cluster.until(() => hasLeftViews(cluster, pin), completeMsMax);
  const grain = 80;
  const done = cluster.volumeAt(1)!.unmap(grain * grainBytes, grainBytes);
  assert.deepEqual(await cluster.world.complete(done), { ok: true });
  cluster.start(pin);
  const isBack = () => cluster.isWhole() && !hasLeftViews(cluster, pin) && isOnPin();
  await cluster.poll(isBack, completeMsMax);
  const { map } = cluster.node(pin);
  const records = [...map.replicas()].flatMap(({ shard, metadata }) => {
    return map.table.scan("base", shard, metadata.incarnation, null, 100_000).entries;
  });
  const mapped = records.filter(({ value }) => value.extents.length > 0);
  assert.ok(mapped.length > 40, "it has the other grains");
  assert.ok(mapped.every((record) => record.grain !== grain));
});

test("chunks that a newly pinned brick already has count as progress, without a fetch", async () => {
  const cluster = await startWithData();
  const { nodes, world } = cluster;
  const { chunks } = nodes.get(pin)!.store;
  for (const { key, holders } of extentsOf(cluster)) {
    if (chunks.has(key)) continue;
    const read = await world.complete(nodes.get(holders[0]!)!.store.chunks.read(key));
    assert.ok(read.ok);
    const origin = { branch: 0, grain: 0, firstSector: 0, sequence: 0 };
    const put = new Promise((resolve) => chunks.put(key, read.bytes, origin, resolve));
    await world.complete(put);
  }
  await cluster.submit({ type: "pinVolume", name: volumeName, brick: pin });
  await world.runUntil(() => isCopyingIn(cluster), completeMsMax);
  await cluster.poll(() => missingOnPin(cluster) === null, completeMsMax);
  assert.equal(cluster.fetchedBytes, 0);
});

test("writes continue while the pinned brick is down, and it catches up afterwards", async () => {
  const { cluster, load } = await startPinned();
  const before = cluster.fetchedBytes;
  await cluster.takeDown(pin);
  await load.written(3 * writeCount);
  // The load may overwrite all that the brick misses before it is fetched, but not this grain.
  await cluster.disk.write(100 * grainBytes, grainBytes, { retry: true });
  assert.equal(pinnedCopy(cluster).complete, false);
  assert.match(pinnedCopy(cluster).waitsFor ?? "", /^brick 4 must be up/);
  cluster.start(pin);
  await untilComplete(cluster);
  assert.ok(cluster.fetchedBytes > before);
  assert.equal(cluster.copiedBytes, 0, "these are no lost copies");
  await load.written(writeCount);
  load.end();
  await load.rescue([pin]);
  load.check();
});

test("the reboot of another brick copies nothing to the pinned brick", async () => {
  const { cluster, load } = await startPinned();
  const before = cluster.fetchedBytes;
  for (const brick of [1, 2, 3]) {
    await cluster.takeDown(brick);
    await load.written(writeCount);
    await cluster.bringBack(brick);
    await untilComplete(cluster);
  }
  assert.equal(cluster.fetchedBytes, before);
  assert.equal(cluster.copiedBytes, 0);
  load.end();
  await load.rescue([pin]);
  load.check();
});

test("a pinned brick keeps its old data even if the others are lost while it catches up", async () => {
  const { cluster, load } = await startPinned({ copyBytesPerSecondMax: slowCopies });
  const left = load.histories.tick();
  await replacePin(cluster);
  await load.written(50);
  cluster.start(pin);
  await untilJoined(cluster);
  await cluster.run(200);
  assert.equal(pinnedCopy(cluster).complete, false);
  load.end();
  // Only data written while the pinned brick was down may be missing.
  const unchanged = (sector: number) => {
    const last = load.histories.lastWrite(sector);
    return last === undefined || last.end < left ? left : null;
  };
  await load.rescue([pin], unchanged);
  load.check();
});

test("a pinned brick has all data after several long outages", async () => {
  const { cluster, load } = await startPinned();
  for (let absences = 0; absences < 2; absences += 1) {
    await replacePin(cluster);
    assert.ok(cluster.state.shards.some(({ awaited }) => awaited !== undefined));
    await load.written(writeCount);
    cluster.start(pin);
    await untilComplete(cluster);
  }
  load.end();
  await load.rescue([pin]);
  load.check();
});
