import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { kindOf, type MapCluster, replicaOf } from "../../../test/testing/map/map-cluster.ts";
import {
  begin,
  replaceSecond,
  verify,
  writeAll,
} from "../../../test/testing/map/map-cluster-writes.ts";
import { KiB } from "../../sizes.ts";
import { planMerge } from "./merge-plan.ts";
import { isComplete } from "./replica.ts";
import type { Replica } from "./replica-state.ts";

/** Enough for four steps of the merge. */
const grainCount = 1600;
/** A pause between the steps, in which a host can write. */
const stepMs = 2000;

/** Replaces brick 2 by brick 3, and runs until that has merged a first part of a large overlay. */
async function beginMerge(t: TestContext) {
  const { cluster, expected } = await begin(27);
  const { world } = cluster;
  world.network.filter = (_from, _to, message) => kindOf(message) !== "records";
  replaceSecond(cluster);
  await writeAll(cluster, expected, 0, grainCount, 2000);
  const replica = replicaOf(cluster, 3);
  const { wakeAfter } = replica.effects;
  t.mock.method(replica.effects, "wakeAfter", (shard: number) => wakeAfter(shard, stepMs));
  const scans = t.mock.method(replica.table, "scan").mock;
  const stepCount = () => scans.calls.filter(({ arguments: [kind] }) => kind === "overlay").length;
  world.network.filter = null;
  await world.runUntil(() => stepCount() > 0);
  return { cluster, expected, replica, stepCount };
}

function checkpoint({ world, nodes }: MapCluster, { self }: Replica): Promise<void> {
  return world.complete(nodes.get(self)!.map.log.checkpoint());
}

function baseRecords({ table, metadata }: Replica): Buffer[] {
  const { entries } = table.scan("base", 0, metadata.incarnation, null, 2 * grainCount);
  return entries.map(({ bytes }) => bytes);
}

test("a large overlay is merged in one pass, with what changes behind the cursor", async (t) => {
  const { cluster, expected, replica, stepCount } = await beginMerge(t);
  await writeAll(cluster, expected, 0, 10, 5000);
  await writeAll(cluster, expected, grainCount - 10, grainCount, 5000);
  await cluster.unmapRun(20, 1);
  expected.delete(20);
  await cluster.fence(5, 2);
  await writeAll(cluster, expected, 5, 15, 7000);
  assert.ok(!isComplete(replica), "the changes came during the merge");
  await cluster.world.runUntil(() => isComplete(replica) || stepCount() > 4);
  assert.equal(stepCount(), 4);
  assert.deepEqual(baseRecords(replica), baseRecords(replicaOf(cluster, 1)));
  await cluster.complete(3);
  cluster.crash(1);
  cluster.view({ primary: 3, members: [3], chain: [] });
  await verify(cluster, expected);
});

/** Loses the primary, and recovers from brick 2's old base table and brick 3's overlay. */
async function recoverFromOverlay(cluster: MapCluster, expected: Map<number, string>) {
  cluster.crash(1);
  for (const brick of [2, 3]) if (!cluster.nodes.has(brick)) await cluster.start(brick);
  assert.equal(await cluster.recover([2, 3], false), 2);
  await verify(cluster, expected);
}

test("a recovery gets all of a half-merged overlay", async (t) => {
  const { cluster, expected } = await beginMerge(t);
  await recoverFromOverlay(cluster, expected);
});

test("a checkpoint keeps all of a half-merged overlay", async (t) => {
  const { cluster, expected, replica } = await beginMerge(t);
  await checkpoint(cluster, replica);
  cluster.crash(3);
  await recoverFromOverlay(cluster, expected);
});

test("a new replica's overlay is removed once it is merged", async (t) => {
  const { cluster, replica } = await beginMerge(t);
  const { overlayIncarnation } = replica.metadata;
  await checkpoint(cluster, replica);
  await cluster.complete(3);
  await cluster.world.runFor(5000);
  await checkpoint(cluster, replica);
  assert.deepEqual(replica.table.scan("overlay", 0, overlayIncarnation, null, 1).entries, []);
});

test("a replica that leads a recovery merges all of its own large overlay", async () => {
  const { cluster, expected } = await begin(28);
  replaceSecond(cluster);
  cluster.world.network.filter = (_from, _to, message) => kindOf(message) !== "records";
  await writeAll(cluster, expected, 0, 10, 2000);
  const chain = [...cluster.shard.chain, cluster.shard];
  await cluster.start(2);
  cluster.view({ primary: 1, members: [1], candidates: [2], transfer: true, chain });
  await writeAll(cluster, expected, 0, grainCount, 3000);
  cluster.crash(1);
  assert.equal(await cluster.recover([2, 3], false), 2);
  await verify(cluster, expected);
});

/** A small part of what the large overlay's records take. */
const changedRecordBytes = 32 * KiB;

/** Leaves brick 3 with a large overlay, and brick 2 with an old base table and little memory. */
async function withTwoOutages(seed: number) {
  const { cluster, expected } = await begin(seed);
  cluster.world.network.filter = (_from, _to, message) => kindOf(message) !== "records";
  replaceSecond(cluster);
  await writeAll(cluster, expected, 10, grainCount, 2000);
  cluster.memory = { ...cluster.memory, changedRecordBytes };
  await cluster.start(2);
  cluster.world.network.filter = null;
  cluster.crash(1);
  return { cluster, expected };
}

/** Returns a function that gives the most bytes of changed records that the table has held. */
function watchMemory(t: TestContext, { table }: Replica): () => number {
  let mostBytes = 0;
  const put = table.put.bind(table);
  t.mock.method(table, "put", (...record: Parameters<typeof put>) => {
    put(...record);
    mostBytes = Math.max(mostBytes, table.dirtyBytes);
  });
  return () => mostBytes;
}

test("a recovery merges an overlay that does not fit into memory", async (t) => {
  const { cluster, expected } = await withTwoOutages(30);
  const mostBytes = watchMemory(t, replicaOf(cluster, 2));
  assert.equal(await cluster.recover([2, 3], false), 2);
  assert.ok(mostBytes() < 2 * changedRecordBytes, `${mostBytes()} bytes`);
  await verify(cluster, expected);
});

test("a replica that catches up on an idle shard saves its records as they come", async (t) => {
  const { cluster, expected } = await withTwoOutages(31);
  await cluster.start(4);
  await cluster.recover([2, 3], false);
  const { store } = cluster.nodes.get(4)!;
  const checkpoints = t.mock.method(store, "checkpoint").mock;
  cluster.view({ primary: 2, members: [2], candidates: [4], transfer: true });
  await cluster.complete(4);
  assert.ok(checkpoints.callCount() > 1, "only the end was saved");
  cluster.view({ primary: 4, members: [4], chain: [] });
  await verify(cluster, expected);
});

test("a merge that a power cut has ended is completed, and passes for no older table", async () => {
  const { cluster, expected } = await withTwoOutages(32);
  const { world, nodes, shard } = cluster;
  const view = shard.view + 1;
  const reportOf = async (brick: number) =>
    (await world.complete(nodes.get(brick)!.map.report(0, view)))!;
  const decision = planMerge(
    [...shard.chain, shard],
    [await reportOf(2), await reportOf(3)],
    false,
  );
  assert.ok(decision.ok);
  const { map, store } = nodes.get(2)!;
  void map.mergeLogs(0, view, decision.plan);
  await world.runUntil(() => store.counters.checkpoints >= 3);
  cluster.crash(2);
  await cluster.start(2);
  const { length } = baseRecords(replicaOf(cluster, 2));
  assert.ok(length > 20 && length < grainCount, "the merge is half done");
  assert.equal(planMerge([], [await reportOf(2)], true).ok, false);
  assert.equal(await cluster.recover([2, 3], false), 2);
  await verify(cluster, expected);
});

/** Brick 3 has replaced brick 2 and merged its overlay. Its checkpoint waits for `release`. */
async function holdCheckpoint(t: TestContext) {
  const { cluster, expected } = await begin(29);
  const { store } = cluster.nodes.get(3)!;
  const held = t.mock.method(store, "checkpoint", () => {}).mock;
  replaceSecond(cluster);
  await cluster.world.runUntil(() => held.callCount() > 0);
  await writeAll(cluster, expected, 0, 5, 2000);
  const release = () => {
    held.restore();
    store.checkpoint();
  };
  return { cluster, expected, release };
}

function repeatView(cluster: MapCluster): void {
  cluster.view({ ...cluster.shard, chain: [...cluster.shard.chain, cluster.shard] });
}

test("a new view and a power cut before a merge is saved leave no hole in the log", async (t) => {
  const { cluster, expected } = await holdCheckpoint(t);
  repeatView(cluster);
  await cluster.world.runFor(1000);
  assert.deepEqual(cluster.nodes.get(3)!.map.shardStatus(), [], "it is not complete yet");
  cluster.crash(3);
  await recoverFromOverlay(cluster, expected);
});

test("a recovery and a power cut before a merge is saved leave no hole in the log", async (t) => {
  const { cluster, expected } = await holdCheckpoint(t);
  await cluster.world.complete(cluster.nodes.get(3)!.map.report(0, cluster.shard.view + 1));
  cluster.crash(3);
  await recoverFromOverlay(cluster, expected);
});

test("a replica keeps its view while it saves a merge, and then joins the next", async (t) => {
  const { cluster, expected, release } = await holdCheckpoint(t);
  cluster.shard = { ...cluster.shard, shortSinceMs: 1 };
  cluster.tell();
  await writeAll(cluster, expected, 0, 5, 3000);
  repeatView(cluster);
  release();
  await writeAll(cluster, expected, 0, 5, 4000);
  await cluster.complete(3);
});

test("a replica without space for a checkpoint still joins views, and merges later", async (t) => {
  const { cluster, expected } = await begin(30);
  const { store } = cluster.nodes.get(3)!;
  t.mock.getter(store, "postponesCheckpoints", () => true);
  t.mock.method(store, "checkpoint", () => {});
  replaceSecond(cluster);
  await cluster.world.runFor(1000);
  repeatView(cluster);
  await writeAll(cluster, expected, 0, 5, 2000);
  await cluster.world.runFor(1000);
  t.mock.restoreAll();
  await cluster.complete(3);
});
