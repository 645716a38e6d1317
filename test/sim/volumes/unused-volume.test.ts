import assert from "node:assert/strict";
import { test } from "node:test";
import { type BrickNumber, grainBytes } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
import { KnownDisk } from "../engine/known-disk.ts";
import { content, name, useFirst, uuid, withUnusedVolume } from "../rules/testing/unused-volume.ts";
import type { SimCluster } from "../sim-cluster.ts";

/** Forwarding and snapshots of a volume that gets other shards at its first use. */

function readAt(cluster: SimCluster, through: BrickNumber, volume: string) {
  return new KnownDisk(cluster, volume).read(0, grainBytes, { through });
}

test("a portal that has not heard of a volume's first use reads its data", async () => {
  const { cluster, brick } = await withUnusedVolume(5);
  const { world } = cluster;
  world.network.filter = (_from, to, { type }) => to !== brick || type !== messageType.raft;
  await useFirst(cluster, cluster.raftLeader);
  assert.ok(cluster.node(brick).control.state().volumes[name]!.isNew);
  world.after(100, () => {
    world.network.filter = null;
  });
  assert.ok((await readAt(cluster, brick, name)).equals(content));
});

test("a snapshot of an unused volume stays empty, for its clone and for a rollback", async () => {
  const { cluster, brick } = await withUnusedVolume();
  const other = cluster.otherThan(brick);
  await cluster.at(brick).api("POST /v1/snapshots", { name: "empty", volumes: [name] });
  await useFirst(cluster, other);
  const { branch, generation } = cluster.state.snapshots[0]!.volumes[uuid]!;
  const from = { uuid, branch, generation };
  const clone = { uuid: "3".repeat(32), name: "clone", from, readOnly: false };
  await cluster.submit({ type: "cloneVolume", ...clone });
  assert.ok((await readAt(cluster, brick, "clone")).equals(Buffer.alloc(grainBytes)));
  assert.deepEqual(cluster.state.volumes.clone!.shards, [2, 3]);
  assert.ok((await readAt(cluster, brick, name)).equals(content));
  await cluster
    .at(other)
    .api("POST /v1/volumes/{name}/rollback", { name, snapshot: "empty", force: true });
  assert.ok((await readAt(cluster, other, name)).equals(Buffer.alloc(grainBytes)));
});
