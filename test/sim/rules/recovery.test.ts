import assert from "node:assert/strict";
import { test } from "node:test";
import { MapScene } from "../../testing/map/map-scene.ts";
import { flipBit } from "../testing/bit-flips.ts";

/** How a shard gets a primary again, and how replicas return. */

test("a replica that joined a recovery refuses the old view, even after a power cut", async () => {
  const scene = await MapScene.begin();
  scene.slowDisk(2, 100);
  await scene.world.complete(scene.node(2).map.report(0, 2));
  scene.slowDisk(2, 1);
  await scene.restart(2);
  const write = scene.post(1, "of the older view");
  await scene.run(1000);
  assert.deepEqual(write.statuses, []);
});

test("a replica accepts no more writes once it has reported its log for a recovery", async () => {
  const scene = await MapScene.begin();
  await scene.world.complete(scene.node(2).map.report(0, 2));
  const { lastOp } = scene.replica(2).metadata;
  const write = scene.post(1, "of the older view");
  await scene.run(1000);
  assert.deepEqual(write.statuses, []);
  assert.equal(scene.replica(2).metadata.lastOp, lastOp);
});

/** Sets up a shard with brick 2 down. Brick 3 replaces it, but has only the new writes. */
async function withCandidate(): Promise<MapScene> {
  const scene = await MapScene.begin();
  await scene.put(7, "old");
  await scene.put(8, "only here before");
  scene.crash(2);
  scene.view({ primary: 1, members: [1], candidates: [3], chain: scene.chain });
  await scene.put(7, "new");
  return scene;
}

test("a replica with only recent writes never leads; the shard is unavailable, not empty", async () => {
  const scene = await withCandidate();
  scene.crash(1);
  assert.equal(await scene.mayRecover([3], true), false);
  scene.view({ primary: 3, members: [3], chain: scene.chain });
  await assert.rejects(scene.at(7), /no look-up succeeded/);
});

test("a shard is not recovered if the only replica available belongs to an older view", async () => {
  const scene = await withCandidate();
  scene.crash(1);
  await scene.start(2);
  assert.equal(await scene.mayRecover([2]), false);
  assert.equal(await scene.mayRecover([2, 3]), true);
});

test("a returning replica gets the writes it missed from its temporary replacement", async () => {
  const scene = await withCandidate();
  const last = scene.post(9, "answered a moment ago");
  await scene.world.runUntil(() => last.statuses.length === 1);
  scene.crash(1);
  await scene.start(2);
  await scene.recover([2, 3], false);
  const found = [await scene.at(7), await scene.at(8), await scene.at(9)];
  assert.deepEqual(found, ["new", "only here before", "answered a moment ago"]);
});

test("a replica with a damaged log tail cannot recover its shard without the intact one", async () => {
  const scene = await MapScene.begin();
  await scene.put(7, "answered");
  for (const brick of [1, 2]) scene.crash(brick);
  flipBit(scene, "answered", 1);
  for (const brick of [1, 2]) await scene.start(brick);
  assert.equal(await scene.mayRecover([1]), false);
  assert.equal(await scene.mayRecover([1, 2]), true);
});

test("a brick known to have lost records does not count as a complete replica", async () => {
  const scene = await MapScene.begin();
  await scene.put(7, "whole");
  await scene.restart(1, 2);
  assert.equal(await scene.mayRecover([1], false, [1]), false);
  assert.equal(await scene.mayRecover([1, 2], false, [1]), true);
  assert.equal(await scene.mayRecover([1]), true);
});

test("data unmapped while a replica was down stays unmapped when it returns", async () => {
  const scene = await withCandidate();
  await scene.put(8, null);
  await scene.start(2);
  const { chain } = scene;
  scene.view({ primary: 1, members: [1], candidates: [2, 3], transfer: true, chain });
  await scene.complete(2);
  scene.view({ primary: 2, members: [1, 2], chain: scene.chain });
  assert.deepEqual([await scene.at(7), await scene.at(8)], ["new", null]);
});

test("a replica that was down until its missed tombstones expired is rebuilt from scratch", async () => {
  const scene = await withCandidate();
  scene.shard = { ...scene.shard, transfer: true };
  scene.tell();
  await scene.complete(3);
  scene.view({ primary: 1, members: [1, 3], chain: [] });
  await scene.put(8, null);
  scene.view({ primary: 1, members: [1, 3], candidates: [2], transfer: true });
  await scene.start(2);
  await scene.complete(2);
  scene.view({ primary: 2, members: [1, 2], chain: [] });
  assert.deepEqual([await scene.at(7), await scene.at(8)], ["new", null]);
});

test("a pinned brick that was down for long keeps its map and applies missed unmaps", async () => {
  const scene = await withCandidate();
  const awaited = [{ brick: 2, view: scene.chain[0]!.view }];
  scene.shard = { ...scene.shard, transfer: true };
  scene.tell();
  await scene.complete(3);
  scene.view({ primary: 1, members: [1, 3], chain: [], awaited });
  await scene.put(8, null);
  await scene.start(2);
  await scene.run();
  const { incarnation, baseOp } = scene.replica(2).metadata;
  assert.ok(baseOp > 0, "it waits with what it had");
  scene.view({ primary: 1, members: [1, 3], candidates: [2], transfer: true, chain: scene.chain });
  await scene.complete(2);
  assert.equal(scene.replica(2).metadata.incarnation, incarnation, "it has the same table");
  scene.view({ primary: 2, members: [1, 2], chain: [], awaited: [] });
  assert.deepEqual([await scene.at(7), await scene.at(8)], ["new", null]);
});

test("a replica that lost an acknowledged unmap rebuilds from an empty table", async () => {
  const scene = await MapScene.begin();
  await scene.put(7, "old");
  await scene.put(8, "old");
  // Brick 2's disk reports success for the UNMAP's log write, but drops it.
  const { disk } = scene.world.machine(2);
  disk.stray = (path) => (path.startsWith("log/") ? { atBytes: null } : null);
  await scene.put(8, null);
  disk.stray = null;
  await scene.put(7, "new");
  scene.crash(2);
  scene.view({ primary: 1, members: [1], chain: scene.chain });
  await scene.run();
  await scene.start(2);
  assert.ok(scene.replica(2).metadata.damaged);
  const { chain } = scene;
  scene.view({ primary: 1, members: [1], candidates: [2], transfer: true, chain });
  await scene.complete(2);
  scene.view({ primary: 2, members: [1, 2], chain: scene.chain });
  assert.deepEqual([await scene.at(7), await scene.at(8)], ["new", null]);
});

test("a replica that lost acknowledged records reports damage until it is rebuilt", async () => {
  const scene = await MapScene.begin();
  await scene.put(7, "old");
  const { disk } = scene.world.machine(2);
  disk.stray = (path) => (path.startsWith("log/") ? { atBytes: null } : null);
  await scene.put(8, "lost here");
  disk.stray = null;
  await scene.put(7, "new");
  // Brick 2 restarts before its lost write is detected, so the next view treats it as complete.
  await scene.restart(2);
  scene.view({ primary: 1, members: [1, 2], chain: scene.chain });
  await scene.run();
  const damaged = () => scene.node(2).map.shardStatus()[0]?.damaged;
  assert.equal(damaged(), true);
  const { chain } = scene;
  scene.view({ primary: 1, members: [1], candidates: [2], transfer: true, chain });
  await scene.complete(2);
  assert.equal(damaged(), undefined);
  scene.view({ primary: 2, members: [1, 2], chain: scene.chain });
  assert.deepEqual([await scene.at(7), await scene.at(8)], ["new", "lost here"]);
});

test("a log truncation by a view change survives a crash if only a checkpoint records it", async () => {
  const scene = await MapScene.begin([1, 2, 3]);
  await scene.put(7, "old");
  // Brick 2 logs a write that brick 3 never receives. A new view truncates it before the flush.
  scene.slowDisk(2, 100);
  scene.cut(1, 3);
  const lost = scene.post(7, "cut");
  await scene.world.runUntil(() => scene.replica(2).undurable.size === 1);
  scene.crash(1);
  scene.view({ primary: 3, members: [2, 3], chain: scene.chain });
  await scene.world.runUntil(() => scene.replica(2).cuts.length === 1);
  scene.node(2).store.checkpoint();
  await scene.world.complete(scene.node(2).store.checkpointed());
  // Crash after the write is flushed, but before the record of its truncation is.
  await scene.world.runUntil(() => scene.replica(2).undurable.size === 0);
  scene.crash(2);
  scene.slowDisk(2, 1);
  // This UNMAP gets the log position that the truncated entry had.
  const unmap = scene.post(7, null);
  await scene.run();
  scene.view({ primary: 3, members: [3], chain: scene.chain });
  await scene.run();
  assert.equal(await scene.at(7), null);
  const { chain } = scene;
  scene.view({ primary: 3, members: [3], candidates: [2], transfer: true, chain });
  await scene.start(2);
  await scene.complete(2);
  scene.view({ primary: 2, members: [2, 3] });
  assert.equal(await scene.at(7), null);
  assert.deepEqual([lost.statuses, unmap.statuses], [[], []]);
});

test("an idle primary resends a lost start-of-view message to a restarted backup replica", async () => {
  const scene = await MapScene.begin([1, 2]);
  await scene.put(1, "before");
  await scene.run(1000);
  await scene.restart(2);
  scene.world.network.set(1, 2, { cut: true });
  await scene.run(1000);
  scene.heal();
  await scene.run(1000);
  const { role } = scene.replica(2);
  assert.ok(role.is === "backup" && role.startDurable);
});
