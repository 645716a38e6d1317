import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes } from "../../../brick/sizes.ts";
import { StoppedBricks } from "../../../tools/endisk/rescue/stopped-bricks.ts";
import { messageType } from "../../formats/message-table.ts";
import { stoppedFiles } from "../testing/stopped-files.ts";
import { content, name, useFirst, uuid, withUnusedVolume } from "./testing/unused-volume.ts";

/** A volume may get other shards at its first use. An older state then lists the wrong ones. */

test("a copy finds the data of a source whose first use its brick has not heard of", async () => {
  // Among five bricks, the new shards do not need the one that lags.
  const { cluster, brick } = await withUnusedVolume(5);
  const { world } = cluster;
  world.network.filter = (_from, to, { type }) => to !== brick || type !== messageType.raft;
  await useFirst(cluster, cluster.raftLeader);
  assert.ok(cluster.node(brick).control.state().volumes[name]!.isNew);
  const target = cluster.volumeAt(brick)!;
  const copied = target.copyFrom({ uuid, offsetBytes: 0 }, grainBytes, grainBytes);
  await cluster.run(100);
  world.network.filter = null;
  assert.ok((await world.complete(copied)).ok);
  const read = await world.complete(target.read(grainBytes, grainBytes));
  assert.ok(read.ok && Buffer.concat(read.buffers).equals(content));
});

test("a copy yields no zeros if its brick hears of the first use and the deletion at once", async () => {
  const { cluster, brick } = await withUnusedVolume(5);
  const { world } = cluster;
  world.network.filter = (_from, to, { type }) => to !== brick || type !== messageType.raft;
  await useFirst(cluster, cluster.raftLeader);
  const target = cluster.volumeAt(brick)!;
  const copied = target.copyFrom({ uuid, offsetBytes: 0 }, 0, grainBytes);
  const { control } = cluster.node(cluster.raftLeader);
  const deleted = control.submit({ type: "deleteVolume", uuid, keepMs: 60_000, sessions: [] });
  assert.ok((await world.complete(deleted)).ok);
  world.network.filter = null;
  assert.equal((await world.complete(copied)).ok, false);
  assert.equal(await cluster.disk.readText(brick, 0), "first");
});

test("a copy from a volume that was never used yields zeros", async () => {
  const { cluster, brick } = await withUnusedVolume();
  const copied = cluster.volumeAt(brick)!.copyFrom({ uuid, offsetBytes: 0 }, 0, grainBytes);
  assert.ok((await cluster.world.complete(copied)).ok);
  assert.equal(await cluster.disk.readText(brick, 0), "");
});

test("a rescue finds the shards of a volume that its cluster state knows as unused", async () => {
  const { cluster, brick } = await withUnusedVolume();
  const { world } = cluster;
  const gateway = cluster.raftLeader;
  await cluster.takeDown(brick);
  await useFirst(cluster, gateway);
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
