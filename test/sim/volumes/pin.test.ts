import assert from "node:assert/strict";
import { test } from "node:test";
import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import { type BrickNumber, grainBytes } from "../../../brick/sizes.ts";
import { pinnedCopyOf } from "../../../control/health/volumes/pinned-copy.ts";
import { brickStats } from "../../../control/node/brick-stats.ts";
import { missingOnPin } from "../engine/copies.ts";
import { slowCopies, volumeName } from "../sim-cluster.ts";
import { RepairScene } from "../testing/repair-scene.ts";
import { RescueScene } from "../testing/rescue-scene.ts";

/**
 * A volume with a pinned copy can be rescued from that one disk (brick/cluster/placement/pins.ts).
 */

const timing = { transferAfterMs: 1_000, stableAfterMs: 1_000 };
const completeMsMax = 300_000;

class PinScene extends RescueScene {
  readonly pin = 4;

  constructor(seed: number, options: Partial<ConstructorParameters<typeof RescueScene>[1]> = {}) {
    super(seed, { bricks: 4, copies: 2, timing, ...options });
  }

  get state() {
    return this.cluster.anyNode()!.control.state();
  }

  /** The state of the pinned copy, as `endisk volume show` reports it. */
  get copy() {
    const { nodes } = this.cluster;
    const stats = new Map([...nodes].map(([number, node]) => [number, brickStats(node)]));
    return pinnedCopyOf({ state: this.state, stats }, this.state.volumes[volumeName]!)!;
  }

  async beginWithPin(): Promise<void> {
    await this.begin();
    await this.written(100);
    await this.cluster.submit({ type: "pinVolume", name: volumeName, brick: this.pin });
    await this.complete();
  }

  async complete(): Promise<void> {
    const { world } = this.cluster;
    const endMs = world.clock.nowMs + completeMsMax;
    while (!this.copy.complete) {
      assert.ok(world.clock.nowMs < endMs, JSON.stringify(this.copy));
      await world.runFor(100);
    }
  }

  /** Stops the pinned brick and waits until its shards are fully replicated without it. */
  async replacePin(): Promise<void> {
    await this.stop(this.pin);
    const isWhole = () => {
      const { shards, volumes } = this.state;
      return volumes[volumeName]!.shards.every((number) => {
        const { members, candidates, chain } = shards[number]!;
        const isSettled = candidates.length === 0 && chain.length === 0;
        return isSettled && members.length === 2 && !members.includes(this.pin);
      });
    };
    await this.cluster.world.runUntil(isWhole, completeMsMax);
  }

  async stop(brick: BrickNumber): Promise<void> {
    this.cluster.crash(brick);
    await this.cluster.world.runUntil(() => !isReachable(this.state.bricks[brick]));
  }
}

function isCopyingIn({ cluster }: RepairScene): boolean {
  return [...cluster.nodes.values()].some(({ pins }) => pins.bytesPerSecond() > 0);
}

for (const seed of [1, 2, 3]) {
  test(`the pinned brick's disk has every acknowledged sector, seed ${seed}`, async () => {
    const scene = new PinScene(seed);
    await scene.beginWithPin();
    await scene.pass(1_000 + 37 * seed);
    scene.end();
    await scene.rescue([scene.pin]);
    scene.check();
  });
}

test("a newly pinned brick fetches the existing data, and surplus copies are dropped", async () => {
  const scene = new RepairScene(41, { gcEveryMs: 500 });
  await scene.begin();
  await scene.fill(1, 60);
  const { cluster } = scene;
  const pin = 4;
  const isCopying = () => isCopyingIn(scene);
  await cluster.submit({ type: "pinVolume", name: volumeName, brick: pin });
  await cluster.world.runUntil(isCopying, completeMsMax);
  await cluster.world.runUntil(() => missingOnPin(cluster) === null, completeMsMax);
  assert.ok(cluster.fetchedBytes > 0);
  await cluster.world.runFor(1000);
  assert.ok(
    !isCopying(),
    "the next pinned brick would seem to get its copy at the speed of this one",
  );
  const isTrimmed = () => {
    const all = [...scene.extents()];
    assert.ok(all.every(({ holders }) => holders.includes(pin) && holders.length >= 2));
    return all.every(({ holders }) => holders.length === 2);
  };
  await cluster.world.runUntil(isTrimmed, completeMsMax);
  assert.equal(cluster.copiedBytes, 0);
  await scene.readBack(pin);
});

test("a pinned brick that was down for long learns what was unmapped meanwhile", async () => {
  const scene = new RepairScene(42, { timing });
  await scene.begin();
  const { cluster } = scene;
  const pin = 4;
  const isOnPin = () => missingOnPin(cluster) === null;
  await cluster.submit({ type: "pinVolume", name: volumeName, brick: pin });
  await cluster.world.runUntil(isOnPin, completeMsMax);
  await scene.crashForGood(pin);
  await cluster.world.runUntil(() => scene.hasLeftViews(pin), completeMsMax);
  const grain = 80;
  const done = cluster.volumeAt(1)!.unmap(grain * grainBytes, grainBytes);
  assert.deepEqual(await cluster.world.complete(done), { ok: true });
  cluster.start(pin);
  const isBack = () => cluster.isWhole() && !scene.hasLeftViews(pin) && isOnPin();
  await cluster.world.runUntil(isBack, completeMsMax);
  const { map } = cluster.nodes.get(pin)!;
  const records = [...map.replicas()].flatMap(({ shard, metadata }) => {
    return map.table.scan("base", shard, metadata.incarnation, null, 100_000).entries;
  });
  const mapped = records.filter(({ value }) => value.extents.length > 0);
  assert.ok(mapped.length > 40, "it has the other grains");
  assert.ok(mapped.every((record) => record.grain !== grain));
});

test("chunks that a newly pinned brick already has count as progress, without a fetch", async () => {
  const scene = new RepairScene(42);
  await scene.begin();
  const { cluster } = scene;
  const { nodes, world } = cluster;
  const pin = 4;
  const { chunks } = nodes.get(pin)!.store;
  for (const { key, holders } of [...scene.extents()]) {
    if (chunks.has(key)) continue;
    const read = await world.complete(nodes.get(holders[0]!)!.store.chunks.read(key));
    assert.ok(read.ok);
    const origin = { branch: 0, grain: 0, firstSector: 0, sequence: 0 };
    const put = new Promise((resolve) => chunks.put(key, read.bytes, origin, resolve));
    await world.complete(put);
  }
  await cluster.submit({ type: "pinVolume", name: volumeName, brick: pin });
  await world.runUntil(() => isCopyingIn(scene), completeMsMax);
  await world.runUntil(() => missingOnPin(cluster) === null, completeMsMax);
  assert.equal(cluster.fetchedBytes, 0);
});

test("writes continue while the pinned brick is down, and it catches up afterwards", async () => {
  const scene = new PinScene(11);
  await scene.beginWithPin();
  const before = scene.cluster.fetchedBytes;
  await scene.stop(scene.pin);
  await scene.written(300);
  assert.equal(scene.copy.complete, false);
  assert.match(scene.copy.waitsFor ?? "", /^brick 4 must be up/);
  scene.cluster.start(scene.pin);
  await scene.complete();
  assert.ok(scene.cluster.fetchedBytes > before);
  assert.equal(scene.cluster.copiedBytes, 0, "these are no lost copies");
  await scene.written(100);
  scene.end();
  await scene.rescue([scene.pin]);
  scene.check();
});

test("the reboot of another brick copies nothing to the pinned brick", async () => {
  const scene = new PinScene(21);
  await scene.beginWithPin();
  const before = scene.cluster.fetchedBytes;
  for (const brick of [1, 2, 3]) {
    await scene.stop(brick);
    await scene.written(100);
    scene.cluster.start(brick);
    await scene.cluster.settled();
    await scene.complete();
  }
  assert.equal(scene.cluster.fetchedBytes, before);
  assert.equal(scene.cluster.copiedBytes, 0);
  scene.end();
  await scene.rescue([scene.pin]);
  scene.check();
});

test("a pinned brick keeps its old data even if the others are lost while it catches up", async () => {
  const scene = new PinScene(31, { copyBytesPerSecondMax: slowCopies });
  await scene.beginWithPin();
  const left = scene.histories.tick();
  await scene.replacePin();
  await scene.written(50);
  scene.cluster.start(scene.pin);
  await scene.untilJoined();
  await scene.pass(200);
  assert.equal(scene.copy.complete, false);
  scene.end();
  // Only data written while the pinned brick was down may be missing.
  const unchanged = (sector: number) => {
    const last = scene.histories.lastWrite(sector);
    return last === undefined || last.end < left ? left : null;
  };
  await scene.rescue([scene.pin], unchanged);
  scene.check();
});

test("a pinned brick has all data after several long outages", async () => {
  const scene = new PinScene(51);
  await scene.beginWithPin();
  for (let absences = 0; absences < 2; absences += 1) {
    await scene.replacePin();
    assert.ok(scene.state.shards.some(({ awaited }) => awaited !== undefined));
    await scene.written(100);
    scene.cluster.start(scene.pin);
    await scene.complete();
  }
  scene.end();
  await scene.rescue([scene.pin]);
  scene.check();
});
