import assert from "node:assert/strict";
import { test } from "node:test";
import { branch, type MapCluster, replicaOf } from "../../../test/testing/map/map-cluster.ts";
import { begin, verify, writeAll } from "../../../test/testing/map/map-cluster-writes.ts";
import { MapScene } from "../../../test/testing/map/map-scene.ts";
import { clone, cut, keysAt, pointsAt } from "../../../test/testing/map/map-snapshots.ts";
import { ownBranch } from "../../cluster/branch-numbers.ts";
import type { SnapshotRecord } from "../../cluster/cluster-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { UnreadRecords } from "./unread-records.ts";

function recordsOf(cluster: MapCluster): TableEntry[] {
  const { table, metadata } = replicaOf(cluster, 1);
  return table.scan("base", 0, metadata.incarnation, null, 1000).entries;
}

/** Lists the map records as "branch grain", with the generation appended for older versions. */
function namesOf(cluster: MapCluster): string[] {
  return recordsOf(cluster).map(({ branch, grain, generation }) =>
    [ownBranch(branch), grain, ...(generation > 0 ? [generation] : [])].join(" "),
  );
}

/** Collects the shard's garbage once. Returns how many grain ranges and records were dropped. */
async function collect(cluster: MapCluster, page = recordsOf(cluster)) {
  const state = cluster.state();
  const replica = replicaOf(cluster, 1);
  const unread = new UnreadRecords(cluster.nodes.get(1)!.platform.clock, () => state);
  const walk = async () => {
    const garbage = [];
    for (const entry of page) {
      if (!(await unread.isRead(replica, entry))) garbage.push(entry);
    }
    return unread.drop(replica, garbage);
  };
  const dropped = await cluster.world.complete(walk());
  await cluster.world.runFor(100);
  return dropped;
}

test("deleting a snapshot drops only the records that no other snapshot reads", async () => {
  const { cluster, expected } = await begin(1, 2);
  await cut(cluster, 2);
  await cut(cluster, 3);
  const before = new Map(expected);
  await writeAll(cluster, expected, 0, 2, 2000);
  await cut(cluster, 4);
  await writeAll(cluster, expected, 0, 1, 3000);
  assert.deepEqual(namesOf(cluster), ["1 0", "1 1", "1 0 3", "1 0 4", "1 1 3"]);
  const [first, second] = cluster.snapshots;
  cluster.snapshots = [first!, second!];
  assert.deepEqual(await collect(cluster), { runs: 0, records: 1 });
  assert.deepEqual(namesOf(cluster), ["1 0", "1 1", "1 0 3", "1 1 3"]);
  // The same records serve both snapshots.
  cluster.snapshots = [first!];
  assert.deepEqual(await collect(cluster), { runs: 0, records: 0 });
  assert.deepEqual(keysAt(cluster, 1, pointsAt(2)), before);
  cluster.snapshots = [];
  assert.deepEqual(await collect(cluster), { runs: 0, records: 2 });
  assert.deepEqual(namesOf(cluster), ["1 0", "1 1"]);
  await verify(cluster, expected);
});

test("a deleted volume's map records are kept for as long as a snapshot reads them", async () => {
  const { cluster, expected } = await begin(2, 3);
  await cut(cluster, 2);
  const before = new Map(expected);
  await writeAll(cluster, expected, 0, 1, 2000);
  cluster.volumes = {};
  cluster.tell();
  assert.deepEqual(await collect(cluster), { runs: 0, records: 1 });
  assert.deepEqual(namesOf(cluster), ["1 1", "1 2", "1 0 2"]);
  assert.deepEqual(keysAt(cluster, 1, pointsAt(2)), before);
  cluster.snapshots = [];
  cluster.tell();
  assert.deepEqual(await collect(cluster), { runs: 1, records: 1 });
  assert.deepEqual(namesOf(cluster), []);
});

test("an origin's record is dropped once its clones have overwritten that grain", async () => {
  const { cluster, expected } = await begin(3, 2);
  await cut(cluster, 2);
  clone(cluster, 2, 2);
  cluster.snapshots = [];
  await writeAll(cluster, expected, 0, 2, 2000);
  cluster.branch = 2;
  await cluster.fence(9);
  const cloned = new Map(keysAt(cluster, 1, pointsAt(2)));
  await writeAll(cluster, cloned, 0, 1, 3000);
  assert.deepEqual(await collect(cluster), { runs: 0, records: 1 });
  assert.deepEqual(namesOf(cluster), ["1 0", "1 1", "2 0", "1 1 2"]);
  await verify(cluster, cloned);
});

test("an origin's record is kept if a clone has a snapshot not yet in the cluster state", async () => {
  const { cluster } = await begin(4, 1);
  await cut(cluster, 2);
  clone(cluster, 2, 2);
  cluster.snapshots = [];
  cluster.branch = 2;
  await cluster.fence(9);
  // The shard moves the clone to generation 2, while the cluster state still shows generation 1.
  await cluster.fence(9, 2);
  await writeAll(cluster, new Map(), 0, 1, 2000);
  cluster.volumes = { clone: cluster.volumes.clone! };
  assert.deepEqual(await collect(cluster), { runs: 0, records: 0 });
  const known = { ...cluster.volumes.clone!, generation: 2 };
  cluster.volumes = { clone: known };
  assert.deepEqual(await collect(cluster), { runs: 0, records: 1 });
  assert.equal(recordsOf(cluster).filter((record) => record.branch === branch).length, 0);
});

test("an origin's record is kept if a clone's snapshot arrives during the check", async () => {
  const { cluster } = await begin(4, 1);
  await cut(cluster, 2);
  clone(cluster, 2, 2);
  const first = cluster.volumes.clone!;
  clone(cluster, 3, 2);
  cluster.volumes = { clone: cluster.volumes.clone!, first };
  cluster.snapshots = [];
  cluster.tell();
  for (const [cloned, generation] of [
    [3, 1],
    [2, 2],
  ] as const) {
    cluster.branch = cloned;
    await cluster.fence(9);
    await cluster.fence(9, generation);
    await writeAll(cluster, new Map(), 0, 1, 2000);
  }
  const before = cluster.state();
  const snapshot = { id: "2", volumes: { first: { ...first, generation: 2 } } };
  cluster.volumes = { ...cluster.volumes, ...snapshot.volumes };
  cluster.snapshots = [snapshot as unknown as SnapshotRecord];

  let state = before;
  const unread = new UnreadRecords(cluster.nodes.get(1)!.platform.clock, () => state);
  // Every few clones, a check yields to the event loop.
  for (let round = 0; round < 50; round += 1) {
    state = before;
    const isRead = unread.isRead(replicaOf(cluster, 1), recordsOf(cluster)[0]!);
    state = cluster.state();
    assert.equal(await cluster.world.complete(Promise.resolve(isRead)), true);
  }
});

test("an origin's record is kept if it has gained sectors since the walk read it", async () => {
  const { cluster } = await begin(4, 1);
  const page = recordsOf(cluster);
  assert.equal((await cluster.write(0, 64, 8, 1500)).status, "ok");
  await cut(cluster, 2);
  clone(cluster, 2, 2);
  cluster.snapshots = [];
  cluster.branch = 2;
  await cluster.fence(9);
  await writeAll(cluster, new Map(), 0, 1, 2000);
  cluster.volumes = { clone: cluster.volumes.clone! };
  assert.deepEqual(await collect(cluster, page), { runs: 0, records: 0 });
});

test("a clone's unmap takes effect even while GC drops a tombstone of its origin", async () => {
  const scene = await MapScene.begin();
  await scene.put(0, "first");
  await cut(scene, 2);
  clone(scene, 2, 2);
  scene.branch = 2;
  await scene.fence(8);
  await scene.put(0, null);
  await scene.fence(8, 2);
  // Replace the clone with a clone of it, which then writes its own data to the unmapped grain.
  const origins = [{ branch: 2, generation: 2 }, ...pointsAt(2)];
  scene.volumes = { ...scene.volumes, clone: { ...scene.volumes.clone!, branch: 3, origins } };
  scene.branchNext = 4;
  scene.tell();
  scene.branch = 3;
  await scene.fence(9);
  await scene.put(0, "last");
  scene.hold(2, 1);
  assert.deepEqual(await collect(scene), { runs: 0, records: 1 });
  const unmap = scene.post(0, null);
  await scene.run();
  scene.hold(2, 1, false);
  await scene.run();
  assert.deepEqual(unmap.statuses, ["ok"]);
  assert.equal(await scene.at(0), null);
});
