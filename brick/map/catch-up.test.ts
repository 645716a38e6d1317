import assert from "node:assert/strict";
import { test } from "node:test";
import { type MapCluster, replicaOf } from "../../test/testing/map/map-cluster.ts";
import { begin, verify, writeAll } from "../../test/testing/map/map-cluster-writes.ts";
import { grainsPerShardRun } from "../cluster/cluster-state.ts";
import { sectorsPerGrain } from "../sizes.ts";
import { bitmapBytes, ChangeBitmap } from "./replica/changed-grains.ts";

const grains = 300;

/** Lets the brick return and catch up, then checks its table alone. Returns the records read. */
async function catchUp(cluster: MapCluster, brick: number, expected: Map<number, string>) {
  const { primary } = cluster.shard;
  const { counters } = cluster.nodes.get(primary)!.map;
  await cluster.start(brick);
  const chain = [...cluster.shard.chain, cluster.shard];
  cluster.view({ primary, members: [primary], candidates: [brick], transfer: true, chain });
  await cluster.complete(brick);
  cluster.crash(primary);
  cluster.view({ primary: brick, members: [brick], chain: [] });
  await verify(cluster, expected);
  return counters.transferReadRecords;
}

/** Changes 12 grains while one of the two bricks is down. Returns the records read for it. */
async function rebootDuringChanges(absent: number, present: number, slowness = 1): Promise<number> {
  const { cluster, expected } = await begin(31, grains);
  cluster.crash(absent);
  cluster.view({ primary: present, members: [present], chain: [cluster.shard] });
  await writeAll(cluster, expected, 0, 5, 2000);
  await writeAll(cluster, expected, 5000, 5005, 2000);
  await cluster.unmapRun(100, 2);
  for (const grain of [100, 101]) expected.delete(grain);
  cluster.world.machine(absent).disk.dials.slowness = slowness;
  const read = await catchUp(cluster, absent, expected);
  assert.deepEqual(new Set(await cluster.sectors(101)), new Set([null]));
  return read;
}

test("after the reboot of a backup replica, only the changed records are read", async () => {
  assert.equal(await rebootDuringChanges(2, 1), 12);
});

test("after the reboot of a primary, only the changed records are read", async () => {
  // The new primary also commits the last entry of the old one.
  assert.equal(await rebootDuringChanges(1, 2), 12 + 1);
});

test("a brick that is slow to accept the view has the changed records read only once", async () => {
  // The primary repeats its handshake several times before the first flush ends.
  assert.equal(await rebootDuringChanges(2, 1, 300), 12);
});

test("records that were set aside for a snapshot meanwhile are sent, too", async () => {
  const { cluster, expected } = await begin(32);
  cluster.crash(2);
  cluster.view({ primary: 1, members: [1], chain: [cluster.shard] });
  await cluster.fence(5, 2);
  await writeAll(cluster, expected, 0, 3, 2000);
  const recordsOf = (brick: number) => {
    const { table, metadata } = replicaOf(cluster, brick);
    const { entries } = table.scan("base", 0, metadata.incarnation, null, 100);
    return entries.map(({ branch, grain, generation, value }) => [
      branch,
      grain,
      generation,
      value.op,
    ]);
  };
  const records = recordsOf(1);
  assert.equal(records.length, 20 + 3);
  await catchUp(cluster, 2, expected);
  assert.deepEqual(recordsOf(2), records);
});

test("a primary that has restarted meanwhile scans the shard for the changes", async () => {
  const { cluster, expected } = await begin(33, grains);
  cluster.crash(2);
  cluster.view({ primary: 1, members: [1], chain: [cluster.shard] });
  await writeAll(cluster, expected, 0, 5, 2000);
  const { effects } = replicaOf(cluster, 1);
  await cluster.world.complete(new Promise<void>((done) => effects.checkpoint(done)));
  cluster.crash(1);
  await cluster.start(1);
  cluster.view({ primary: 1, members: [1], chain: [...cluster.shard.chain, cluster.shard] });
  assert.equal(await catchUp(cluster, 2, expected), grains);
});

test("a new replica gets a shard in which every sector was written singly", async () => {
  const { cluster } = await begin(34, 0);
  for (let sector = 0; sector < sectorsPerGrain; sector += 1)
    await cluster.write(0, sector, 1, sector + 1);
  const written = await cluster.sectors(0);
  // Copying the record is much quicker than writing all grains in that way.
  const { table, metadata } = replicaOf(cluster, 1);
  const record = table.scan("base", 0, metadata.incarnation, null, 1).entries[0]!;
  for (let grain = 1; grain < grains; grain += 1)
    table.putRecord("base", 0, metadata.incarnation, { ...record, grain }, record.bytes);
  cluster.crash(3);
  await catchUp(cluster, 3, new Map());
  for (let grain = 0; grain < grains; grain += 1)
    assert.deepEqual(await cluster.sectors(grain), written);
});

test("bitmaps that outgrow the budget are given up, and their memory is free again", () => {
  const budget = { leftBytes: 2 * bitmapBytes };
  const changed = new ChangeBitmap(budget);
  changed.noteView(true, 7);
  const written = [3, grainsPerShardRun + 9].map((grain) => ({ branch: 1, grain }));
  for (const key of written) changed.note(key, 8);
  assert.deepEqual([...changed.since(7)!], written);
  assert.equal(changed.since(6), null);
  changed.note({ branch: 2, grain: 0 }, 9);
  assert.equal(changed.since(8), null);
  assert.equal(budget.leftBytes, 2 * bitmapBytes);
  // The next view begins again, but vouches only for what follows.
  changed.noteView(true, 9);
  assert.equal(changed.since(8), null);
  assert.deepEqual([...changed.since(9)!], []);
});
