import assert from "node:assert/strict";
import { test } from "node:test";
import { type BrickNumber, grainBytes } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
import type { ClusterScene } from "../rules/testing/cluster-scene.ts";
import { content, name, useFirst, uuid, withUnusedVolume } from "../rules/testing/unused-volume.ts";
import { must } from "../testing/status-scene.ts";

/** Forwarding and snapshots of a volume that gets other shards at its first use. */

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
