import assert from "node:assert/strict";
import { test } from "node:test";
import { branch, replicaOf } from "../../../test/testing/map/map-cluster.ts";
import { begin, writeAll } from "../../../test/testing/map/map-cluster-writes.ts";
import { clone, cut } from "../../../test/testing/map/map-snapshots.ts";
import { walkOn } from "../../../test/testing/map/walk-on.ts";
import { proposeDrop } from "../../map/replica/upkeep-changes.ts";
import { KiB, sectorBytes } from "../../sizes.ts";
import { VisibleSpace } from "./visible-space.ts";

test("a clone's size includes its origin's data, but not the origin's later writes", async () => {
  const { cluster, expected } = await begin(1);
  const { platform, map } = cluster.nodes.get(1)!;
  const space = new VisibleSpace({
    platform,
    askedMs: () => 0,
    replicas: () => map.replicas(),
    state: () => cluster.state(),
    walk: walkOn(cluster.nodes.get(1)!),
  });
  const knownNow = (of: number) => (space.addTo(map.mappedBytes()).get(of) ?? 0) / (4 * KiB);
  const dataIn = async (of: number) => {
    await cluster.world.runFor(61_000);
    return knownNow(of);
  };
  const before = await dataIn(branch);
  assert.equal(before, 20);
  await cut(cluster, 2);
  clone(cluster, 20, 2);
  assert.equal(knownNow(20), before, "a new clone seems empty until it is counted");
  assert.deepEqual(space.guessed(), [20]);
  assert.equal(await dataIn(20), before);
  assert.deepEqual(space.guessed(), []);
  // Further writes to the original volume must not change the clone's size.
  await writeAll(cluster, expected, 0, 30, 2000);
  assert.equal(await dataIn(20), before);
  assert.equal(await dataIn(branch), 30);
});

test("a clone's size stays right when GC drops the origin's records that it overwrote", async () => {
  const { cluster, expected } = await begin(2);
  const node = cluster.nodes.get(1)!;
  const gc = { ...cluster.state().gc };
  const space = new VisibleSpace({
    platform: node.platform,
    askedMs: () => 0,
    replicas: () => node.map.replicas(),
    state: () => ({ ...cluster.state(), gc }),
    walk: walkOn(node),
  });
  const dataInClone = async () => {
    await cluster.world.runFor(61_000);
    return space.addTo(node.map.mappedBytes()).get(20)! / (4 * KiB);
  };
  await cut(cluster, 2);
  clone(cluster, 20, 2);
  cluster.branch = 20;
  assert.equal((await cluster.fence(6)).status, "ok");
  await writeAll(cluster, expected, 0, 5, 2000);
  assert.equal(await dataInClone(), 20);
  // With the origin and its snapshot deleted, an epoch drops the records that the clone hides.
  cluster.volumes = { clone: cluster.volumes.clone! };
  cluster.snapshots = [];
  cluster.tell();
  const hidden = [0, 1, 2, 3, 4].map((grain) => ({ grain, generation: 0 }));
  const replica = replicaOf(cluster, 1);
  assert.ok(proposeDrop(replica, branch, hidden));
  await cluster.world.runUntil(() => replica.mapped.get(branch) === (15 * 4 * KiB) / sectorBytes);
  gc.marked += 1;
  assert.equal(await dataInClone(), 20);
});
