import assert from "node:assert/strict";
import { test } from "node:test";
import { messageType } from "../../../brick/rpc/message-types.ts";
import { type BrickNumber, grainBytes } from "../../../brick/sizes.ts";
import { StoppedBricks } from "../../../tools/endisk/rescue/stopped-bricks.ts";
import { must } from "../testing/status-scene.ts";
import { stoppedFiles } from "../testing/stopped-files.ts";
import { ClusterScene } from "./testing/cluster-scene.ts";

/** A volume may get other shards at its first use. An older state then lists the wrong ones. */

const name = "second";
const uuid = "2".repeat(32);
const content = Buffer.alloc(grainBytes, 7);

/** A cluster whose shards all belong to a volume that `brick` serves, and an unused volume. */
async function withUnusedVolume(bricks = 3) {
  const scene = await ClusterScene.begin({ bricks, shardCount: 2, shardsPerBrick: 8 });
  const brick = scene.cluster.bricks.findLast((number) => number !== scene.raftLeader)!;
  await scene.write(brick, 0, "first");
  await scene.cluster.addVolume(name, uuid);
  await scene.run(2_000);
  assert.deepEqual(scene.node(brick).control.state().volumes[name]!.shards, [0, 1]);
  return { scene, brick };
}

async function useFirst({ cluster }: ClusterScene, through: BrickNumber): Promise<void> {
  const written = cluster.volumeAt(through, name)!.write(0, [content]);
  assert.ok((await cluster.world.complete(written)).ok);
  assert.deepEqual(cluster.anyNode()!.control.state().volumes[name]!.shards, [2, 3]);
}

async function readAt({ cluster }: ClusterScene, brick: BrickNumber, volume: string) {
  await cluster.world.runUntil(() => cluster.volumeAt(brick, volume) !== undefined);
  const read = await cluster.world.complete(cluster.volumeAt(brick, volume)!.read(0, grainBytes));
  assert.ok(read.ok);
  return Buffer.concat(read.buffers);
}

test("a portal that has not heard of a volume's first use reads its data", async () => {
  const { scene, brick } = await withUnusedVolume(5);
  const { world } = scene.cluster;
  world.network.filter = (_from, to, { type }) => to !== brick || type !== messageType.raft;
  await useFirst(scene, scene.raftLeader);
  assert.ok(scene.node(brick).control.state().volumes[name]!.isNew);
  world.after(100, () => {
    world.network.filter = null;
  });
  assert.ok((await readAt(scene, brick, name)).equals(content));
});

test("a snapshot of an unused volume stays empty, for its clone and for a rollback", async () => {
  const { scene, brick } = await withUnusedVolume();
  const other = scene.otherThan(brick);
  await must(scene, brick, (api) => api("POST /v1/snapshots", { name: "empty", volumes: [name] }));
  await useFirst(scene, other);
  const { branch, generation } = scene.state.snapshots[0]!.volumes[uuid]!;
  const from = { uuid, branch, generation };
  const clone = { uuid: "3".repeat(32), name: "clone", from, readOnly: false };
  await scene.cluster.submit({ type: "cloneVolume", ...clone });
  assert.ok((await readAt(scene, brick, "clone")).equals(Buffer.alloc(grainBytes)));
  assert.deepEqual(scene.state.volumes.clone!.shards, [2, 3]);
  assert.ok((await readAt(scene, brick, name)).equals(content));
  await must(scene, other, (api) =>
    api("POST /v1/volumes/{name}/rollback", { name, snapshot: "empty", force: true }),
  );
  assert.ok((await readAt(scene, other, name)).equals(Buffer.alloc(grainBytes)));
});

test("a copy finds the data of a source whose first use its brick has not heard of", async () => {
  // Among five bricks, the new shards do not need the one that lags.
  const { scene, brick } = await withUnusedVolume(5);
  const { world } = scene.cluster;
  world.network.filter = (_from, to, { type }) => to !== brick || type !== messageType.raft;
  await useFirst(scene, scene.raftLeader);
  assert.ok(scene.node(brick).control.state().volumes[name]!.isNew);
  const target = scene.cluster.volumeAt(brick)!;
  const copied = target.copyFrom({ uuid, offsetBytes: 0 }, grainBytes, grainBytes);
  await scene.run(100);
  world.network.filter = null;
  assert.ok((await world.complete(copied)).ok);
  const read = await world.complete(target.read(grainBytes, grainBytes));
  assert.ok(read.ok && Buffer.concat(read.buffers).equals(content));
});

test("a copy yields no zeros if its brick hears of the first use and the deletion at once", async () => {
  const { scene, brick } = await withUnusedVolume(5);
  const { world } = scene.cluster;
  world.network.filter = (_from, to, { type }) => to !== brick || type !== messageType.raft;
  await useFirst(scene, scene.raftLeader);
  const target = scene.cluster.volumeAt(brick)!;
  const copied = target.copyFrom({ uuid, offsetBytes: 0 }, 0, grainBytes);
  const { control } = scene.node(scene.raftLeader);
  const deleted = control.submit({ type: "deleteVolume", uuid, keepMs: 60_000, sessions: [] });
  assert.ok((await world.complete(deleted)).ok);
  world.network.filter = null;
  assert.equal((await world.complete(copied)).ok, false);
  assert.equal(await scene.read(brick, 0), "first");
});

test("a copy from a volume that was never used yields zeros", async () => {
  const { scene, brick } = await withUnusedVolume();
  const copied = scene.cluster.volumeAt(brick)!.copyFrom({ uuid, offsetBytes: 0 }, 0, grainBytes);
  assert.ok((await scene.cluster.world.complete(copied)).ok);
  assert.equal(await scene.read(brick, 0), "");
});

test("a rescue finds the shards of a volume that its cluster state knows as unused", async () => {
  const { scene, brick } = await withUnusedVolume();
  const { world } = scene.cluster;
  const gateway = scene.raftLeader;
  scene.crash(brick);
  await scene.until(() => scene.isDown(brick));
  await useFirst(scene, gateway);
  world.crashAll();
  // The brick that stopped early has the only cluster state, and the gateway has the data.
  const opened = await StoppedBricks.open({ log: () => {} }, [
    { files: stoppedFiles(world.machine(brick).disk), identity: null },
    { files: stoppedFiles(world.machine(gateway).disk, "raft/"), identity: null },
  ]);
  const record = opened.state.volumes[name]!;
  assert.deepEqual([record.isNew, record.shards], [true, [0, 1]]);
  const volume = opened.volume(record);
  assert.deepEqual(volume.shards, [2, 3]);
  const runs = await volume.read(volume.lookup(0, 1)[0]!);
  assert.ok(Buffer.concat(runs.map((run) => run.content as Buffer)).equals(content));
  assert.notEqual(opened.freshnessOf(volume).code, "newest");
});
