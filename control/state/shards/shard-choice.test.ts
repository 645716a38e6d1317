import assert from "node:assert/strict";
import { test } from "node:test";
import { shardOf, type VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { isLossCheckDue } from "../../../brick/cluster/losses.ts";
import { planGc } from "../../planning/gc-planner.ts";
import { deletion, facts, TestCluster, uuid } from "../testing/test-cluster.ts";

/** A cluster that begins with one set of four shards, as the product does. */
class Growing extends TestCluster {
  constructor(brickCount: number) {
    super(brickCount, 4, 4, 8);
  }

  create(id: number): VolumeRecord {
    const sizes = { sizeBytes: 2 ** 30, copies: 2, degradedWrites: true };
    this.ok({ type: "createVolume", name: `v${id}`, uuid: uuid(id), ...sizes });
    return this.volume(id);
  }

  attach(id: number, brick: number): VolumeRecord {
    const holder = { brick, boot: 1 };
    this.ok({ type: "attach", uuid: uuid(id), ...holder, expectEpoch: 0, by: holder });
    return this.volume(id);
  }

  serve(id: number, brick: number): VolumeRecord {
    this.create(id);
    return this.attach(id, brick);
  }

  volume(id: number): VolumeRecord {
    return this.state.volumes[`v${id}`]!;
  }

  primaryOf({ shards }: VolumeRecord): number {
    return this.state.shards[shards[0]!]!.primary;
  }
}

test("a volume is striped over its shards, and the next one gets the next that exist", () => {
  const cluster = new TestCluster(1, 8, 2);
  const sizes = { sizeBytes: 2 ** 30, copies: 1, degradedWrites: true };
  for (const id of [1, 2, 3, 4, 5]) {
    cluster.ok({ type: "createVolume", name: `v${id}`, uuid: uuid(id), ...sizes });
  }
  const volumes = Object.values(cluster.state.volumes);
  assert.deepEqual(
    volumes.map(({ shards }) => shards.join()),
    ["2,3", "4,5", "6,7", "0,1", "2,3"],
  );
  for (let run = 0; run < 6; run += 1) {
    assert.equal(shardOf(volumes[0]!, run * 1024 + 7), 2 + (run % 2));
  }
});

test("unused volumes add no shards, and a used one gets new ones that its gateway leads", () => {
  const cluster = new Growing(3);
  for (const id of [1, 2, 3]) cluster.create(id);
  assert.deepEqual(cluster.attach(1, 1).shards, [0, 1, 2, 3]);
  assert.equal(cluster.state.shards.length, 4);
  const second = cluster.attach(2, 3);
  assert.deepEqual([second.shards, cluster.primaryOf(second)], [[4, 5, 6, 7], 3]);
});

test("new shards have all their replicas at once, in different failure domains", () => {
  const cluster = new Growing(1);
  for (const [number, domain] of [
    [2, "a"],
    [3, "a"],
    [4, "b"],
  ] as const) {
    cluster.join(number);
    const flags = { cut: false, discarded: false, hasSurvivor: true };
    cluster.ok({ type: "announceBrick", number, ...facts(number, 2), domain, ...flags });
  }
  cluster.serve(1, 1);
  cluster.down(1);
  cluster.create(2);
  const holder = { brick: 2, boot: 2 };
  cluster.ok({ type: "attach", uuid: uuid(2), ...holder, expectEpoch: 0, by: holder });
  assert.deepEqual(
    cluster.state.shards.slice(4).map(({ members }) => members.join()),
    Array(4).fill("2,4"),
  );
});

test("no shard is added while too few bricks are up for its replicas", () => {
  const cluster = new Growing(2);
  cluster.serve(1, 1);
  cluster.down(2);
  assert.deepEqual(cluster.serve(2, 1).shards, [0, 1, 2, 3]);
});

test("a volume keeps its shards once it was attached, pinned or in a snapshot", () => {
  const cluster = new Growing(3);
  for (const id of [1, 2, 3, 4]) cluster.create(id);
  cluster.attach(1, 1);
  cluster.attach(2, 2);
  cluster.ok({ type: "detach", uuid: uuid(2), epoch: cluster.state.attachments[uuid(2)]!.epoch });
  cluster.ok({ type: "pinVolume", name: "v3", brick: 2 });
  const by = { brick: 2, boot: 1 };
  cluster.ok({ type: "beginSnapshot", id: uuid(9), name: "s", uuids: [uuid(4)], by });
  for (const id of [2, 3, 4]) {
    const { shards } = cluster.volume(id);
    assert.deepEqual(cluster.attach(id, 3).shards, shards);
  }
  assert.equal(cluster.state.shards.length, 16);
});

test("the shards of a deleted volume are used again only once it is destroyed", () => {
  const cluster = new Growing(3);
  cluster.serve(1, 1);
  const { shards } = cluster.serve(2, 2);
  cluster.ok(deletion(uuid(2), 60_000));
  const third = cluster.serve(3, 2);
  assert.notDeepEqual(third.shards, shards);
  cluster.ok(deletion(uuid(3)));
  assert.deepEqual(cluster.serve(4, 2).shards, third.shards);
});

test("1,000 volumes on 3 bricks share 256 shards evenly, each led by its gateway", () => {
  const cluster = new Growing(3);
  const counts = new Map<number, number>();
  for (let id = 1; id <= 1000; id += 1) {
    const volume = cluster.serve(id, 1 + ((id - 1) % 3));
    assert.equal(cluster.primaryOf(volume), 1 + ((id - 1) % 3));
    counts.set(volume.shards[0]!, (counts.get(volume.shards[0]!) ?? 0) + 1);
  }
  assert.equal(cluster.state.shards.length, 256);
  assert.ok(Math.max(...counts.values()) - Math.min(...counts.values()) <= 1);
});

test("a brick gets shards to lead although the volumes of another have reached the limit", () => {
  const cluster = new Growing(3);
  for (let id = 1; id <= 100; id += 1) cluster.serve(id, 1);
  assert.equal(cluster.state.shards.length, 256);
  for (const id of [101, 102]) assert.equal(cluster.primaryOf(cluster.serve(id, 2)), 2);
  assert.equal(cluster.state.shards.length, 260);
});

test("a volume can be created while all shards are lost, and needs no loss check", () => {
  const cluster = new Growing(3);
  cluster.serve(1, 1);
  cluster.down(1);
  cluster.ok({ type: "expelBricks", bricks: [1] });
  cluster.ok({ type: "beginLossCheck" });
  assert.deepEqual(cluster.create(2).shards, [4, 5, 6, 7]);
  assert.deepEqual(
    [isLossCheckDue(cluster.state, 0), isLossCheckDue(cluster.state, 4)],
    [true, false],
  );
});

test("an epoch does not end by a count of marked shards from before a shard was added", () => {
  const cluster = new Growing(3);
  cluster.serve(1, 1);
  cluster.ok({ type: "beginGc", expect: 0 });
  const timing = { gcEveryMs: 0, gcUrgentEveryMs: 0, transferAfterMs: Number.POSITIVE_INFINITY };
  const plan = (count: number) =>
    planGc(cluster.state, {
      nowMs: 0,
      timing,
      marked: new Set(Array(count).keys()),
      checks: new Map(),
      garbage: [],
    });
  const planned = plan(4)!;
  cluster.serve(2, 2);
  assert.equal(cluster.refused(planned), "stale");
  assert.equal(plan(4), null);
  cluster.ok(plan(8)!);
});
