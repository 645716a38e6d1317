import assert from "node:assert/strict";
import { test } from "node:test";
import {
  encodeReplicaHead,
  mapReplicaMessage,
} from "../../../brick/map/replica/replica-messages.ts";
import { windowSpanMax } from "../../../brick/map/replica/windows.ts";
import { gatewayBrick } from "../../testing/map/map-cluster.ts";
import { MapScene } from "../../testing/map/map-scene.ts";

/** When a map shard may acknowledge an operation, and what that guarantees. */

test("a write is acknowledged only once replicas that are still joining have it too", async () => {
  const scene = await MapScene.begin([1, 2]);
  scene.crash(2);
  scene.view({ primary: 1, members: [1], candidates: [3], chain: scene.chain });
  await scene.put(1, "before");
  scene.cut(1, 3);
  const write = scene.post(2, "on both");
  await scene.run(1000);
  assert.deepEqual(write.statuses, []);
  scene.heal();
  await scene.run();
  assert.deepEqual(write.statuses, ["ok"]);
});

test("a primary without backup replicas acknowledges a write once its log is flushed", async () => {
  const scene = await MapScene.begin([1]);
  scene.slowDisk(1, 100);
  const write = scene.post(1, "durable");
  await scene.run(5);
  assert.deepEqual(write.statuses, []);
  await scene.run();
  assert.deepEqual(write.statuses, ["ok"]);
});

test("a primary whose lease expires while it waits for replicas does not acknowledge", async () => {
  const scene = await MapScene.begin([1, 2], 3000);
  scene.hold(2, 1);
  const write = scene.post(1, "late");
  await scene.run(3000);
  scene.hold(2, 1, false);
  await scene.run();
  assert.deepEqual(write.statuses, []);
});

test("acknowledgements from an older view are ignored", async () => {
  const scene = await MapScene.begin([1, 2]);
  await scene.put(1, "before");
  const { view } = scene.shard;
  scene.view({ primary: 1, members: [1, 2], chain: [] });
  await scene.put(1, "in the new view");
  scene.slowDisk(2, 1000);
  const write = scene.post(2, "not on both");
  await scene.run(50);
  const { shard, metadata } = scene.replica(1);
  const ackOf = (of: number) =>
    encodeReplicaHead({ kind: "ack", shard, view: of, op: metadata.lastOp });
  scene.node(2).calls.tell(1, mapReplicaMessage, [ackOf(view)]);
  await scene.run(50);
  assert.deepEqual(write.statuses, []);
  scene.node(2).calls.tell(1, mapReplicaMessage, [ackOf(scene.shard.view)]);
  await scene.run(50);
  assert.deepEqual(write.statuses, ["ok"]);
});

test("a write pending at a view change is acknowledged once the new view has logged it", async () => {
  const scene = await MapScene.begin([1, 2]);
  scene.cut(1, 2);
  const first = scene.post(1, "taken over", { sequence: 1 });
  await scene.run();
  scene.crash(2);
  scene.view({ primary: 1, members: [1], candidates: [3], chain: scene.chain });
  scene.cut(1, 3);
  const again = scene.post(1, "taken over", { sequence: 1 });
  await scene.run(1000);
  assert.deepEqual([...first.statuses, ...again.statuses], []);
  scene.heal();
  await scene.run(1000);
  assert.deepEqual(again.statuses, ["ok"]);
});

test("a small write that commits after the view shrinks reports only the remaining bricks", async () => {
  const scene = await MapScene.begin([1, 2, 3]);
  scene.cut(1, 2);
  const first = scene.post(1, "taken over", { sequence: 1 });
  await scene.run();
  scene.crash(2);
  scene.view({ primary: 1, members: [1, 3], chain: scene.chain });
  const again = scene.post(1, "taken over", { sequence: 1 });
  await scene.run(1000);
  assert.deepEqual([first.statuses, again.statuses], [[], ["ok"]]);
  assert.deepEqual(again.holders, [1, 3]);
});

test("a small write retried after a view change reports the bricks that first stored it", async () => {
  const scene = await MapScene.begin([1, 2]);
  await scene.put(1, "landed", { sequence: 1 });
  scene.crash(2);
  const { chain } = scene;
  scene.view({ primary: 1, members: [1], candidates: [3], transfer: true, chain });
  await scene.complete(3);
  scene.view({ primary: 1, members: [1, 3] });
  const again = scene.post(1, "landed", { sequence: 1 });
  await scene.run();
  assert.deepEqual([again.statuses, again.holders], [["ok"], [1, 2]]);
});

test("a write that only a crashed primary had is reverted when that brick returns", async () => {
  const scene = await MapScene.begin([1, 2]);
  await scene.put(7, "old");
  scene.cut(1, 2);
  const lost = scene.post(7, "reverted");
  await scene.run();
  scene.crash(1);
  scene.heal();
  scene.view({ primary: 2, members: [2], candidates: [3], chain: scene.chain });
  await scene.put(7, "kept");
  await scene.start(1);
  const { chain } = scene;
  scene.view({ primary: 2, members: [2], candidates: [1, 3], transfer: true, chain });
  await scene.complete(1);
  scene.view({ primary: 1, members: [1, 2] });
  assert.equal(await scene.at(7), "kept");
  assert.deepEqual(lost.statuses, []);
});

test("an operation older than the gateway's completed ones is refused and has no effect", async () => {
  const scene = await MapScene.begin();
  await scene.put(7, "first", { sequence: 1 });
  await scene.put(7, "second", { sequence: 2, lowWater: 2 });
  const again = scene.post(7, "first", { sequence: 1 });
  await scene.run();
  assert.deepEqual(again.statuses, ["refused"]);
  assert.equal(await scene.at(7), "second");
});

test("an UNMAP sent again after a view change is applied once", async () => {
  const scene = await MapScene.begin();
  await scene.put(7, "first");
  scene.hold(1, gatewayBrick);
  const unmap = scene.post(7, null, { sequence: 2 });
  await scene.run();
  scene.crash(1);
  scene.view({ primary: 2, members: [2], chain: scene.chain });
  await scene.put(7, null, { sequence: 2 });
  await scene.put(7, "second", { sequence: 3 });
  const again = scene.post(7, null, { sequence: 2 });
  await scene.run();
  assert.deepEqual([unmap.statuses, again.statuses], [[], ["ok"]]);
  assert.equal(await scene.at(7), "second");
});

test("a newly joined replica that becomes primary does not reapply a retried operation", async () => {
  const scene = await MapScene.begin();
  await scene.put(7, "first", { sequence: 1 });
  await scene.put(7, "second", { sequence: 2 });
  scene.crash(2);
  const { chain } = scene;
  scene.view({ primary: 1, members: [1], candidates: [3], transfer: true, chain });
  await scene.complete(3);
  scene.view({ primary: 3, members: [1, 3] });
  await scene.put(7, "first", { sequence: 1 });
  assert.equal(await scene.at(7), "second");
});

test("retried operations are not reapplied after all bricks lost power", async () => {
  const scene = await MapScene.begin();
  await scene.put(7, "first", { sequence: 1 });
  await scene.put(7, "second", { sequence: 2 });
  for (const brick of [1, 2]) scene.node(brick).store.checkpoint();
  await scene.run();
  for (const primary of [2, 1]) {
    await scene.restart(1, 2);
    scene.view({ primary, members: [1, 2] });
    await scene.run();
  }
  await scene.put(7, "first", { sequence: 1 });
  assert.equal(await scene.at(7), "second");
});

test("retries are not reapplied after a shard recovers from a restarted joining replica", async () => {
  const scene = await MapScene.begin();
  await scene.put(7, "first", { sequence: 1 });
  await scene.put(7, "second", { sequence: 2 });
  scene.crash(2);
  scene.view({ primary: 1, members: [1], candidates: [3], chain: scene.chain });
  await scene.put(8, "on both", { sequence: 3 });
  scene.crash(1);
  await scene.restart(3);
  await scene.start(2);
  await scene.recover([2, 3], false);
  await scene.put(7, "first", { sequence: 1 });
  assert.equal(await scene.at(7), "second");
});

test("fencing off an old gateway succeeds only once every replica has logged the fence", async () => {
  const scene = await MapScene.begin();
  scene.cut(1, 2);
  const fence = scene.postFence(2);
  await scene.run();
  assert.deepEqual(fence.statuses, []);
  scene.heal();
  await scene.run();
  scene.crash(1);
  scene.view({ primary: 2, members: [2], chain: scene.chain });
  const old = scene.post(7, "of an attachment that has ended");
  await scene.run();
  assert.deepEqual([fence.statuses, old.statuses], [["ok"], ["fenced"]]);
});

test("cancelling a write succeeds only once every replica has logged the cancellation", async () => {
  const scene = await MapScene.begin();
  scene.cut(1, 2);
  const cancel = scene.postCancel(1);
  await scene.run();
  assert.deepEqual(cancel.statuses, []);
  scene.heal();
  await scene.run();
  scene.crash(1);
  scene.view({ primary: 2, members: [2], chain: scene.chain });
  const late = scene.post(7, "cancelled", { sequence: 1 });
  await scene.run();
  assert.deepEqual([cancel.statuses, late.statuses], [["cancelled"], ["cancelled"]]);
});

test("an operation too far ahead of the gateway's oldest pending one is refused", async () => {
  const scene = await MapScene.begin();
  const last = scene.post(7, "just inside", { sequence: windowSpanMax });
  const beyond = scene.post(8, "beyond", { sequence: windowSpanMax + 1 });
  await scene.run();
  assert.deepEqual([last.statuses, beyond.statuses], [["ok"], ["refused"]]);
});

test("a new primary serves no read before it has all acknowledged writes", async () => {
  const scene = await MapScene.begin();
  await scene.put(7, "old");
  const write = scene.post(7, "answered a moment ago");
  await scene.world.runUntil(() => write.statuses.length === 1);
  scene.crash(1);
  scene.cut(2, 3);
  scene.view({ primary: 2, members: [2], candidates: [3], chain: scene.chain });
  await scene.run(1000);
  assert.equal(await scene.peek(7), "not_now");
  scene.heal();
  await scene.run(1000);
  assert.equal(await scene.at(7), "answered a moment ago");
});
