import assert from "node:assert/strict";
import { test } from "node:test";
import {
  branch,
  type MapCluster,
  replicaOf,
  volumesOf,
} from "../../test/testing/map/map-cluster.ts";
import { begin, replaceSecond, writeAll } from "../../test/testing/map/map-cluster-writes.ts";
import { clone, cut, pointsAt } from "../../test/testing/map/map-snapshots.ts";
import { liveGeneration } from "../cluster/branches.ts";
import { grainsPerShardRun, type Point } from "../cluster/cluster-state.ts";
import { grainState } from "../cluster/snapshot-source.ts";
import { lookUp } from "./replica/look-up.ts";
import { findChanges, lookUpSnapshot } from "./replica/snapshot-lookup.ts";

const letters = new Map<number, string>([
  [grainState.empty, "-"],
  [grainState.same, "s"],
  [grainState.changed, "C"],
]);

/** Compares two snapshots: one letter for each of 8 grains, or null if the primary is not ready. */
function changes(
  cluster: MapCluster,
  points: readonly Point[],
  since: number,
  firstGrain = 0,
  brick = 1,
): string | null {
  const request = { shard: 0, points, since, firstGrain, grainCount: 8 };
  const { status, states } = findChanges(replicaOf(cluster, brick), request);
  return status === "ok" ? [...states].map((state) => letters.get(state)).join("") : null;
}

/** Restarts both bricks, so that the records are only in their key-value stores. */
async function restartFromCheckpoint(cluster: MapCluster): Promise<void> {
  for (const { store } of cluster.nodes.values()) store.checkpoint();
  await cluster.world.runFor(500);
  for (const brick of [1, 2]) cluster.crash(brick);
  for (const brick of [1, 2]) await cluster.start(brick);
  cluster.view({ primary: 1, members: [1, 2] });
  assert.equal((await cluster.fence(cluster.epoch + 1)).status, "ok");
}

test("a primary reports which grains changed between two snapshots", async () => {
  const { cluster, expected } = await begin(1, 6);
  await cut(cluster, 2);
  await writeAll(cluster, expected, 1, 3, 2000);
  await cluster.unmapRun(3, 1);
  await cut(cluster, 3);
  await writeAll(cluster, expected, 4, 5, 3000);
  assert.equal(changes(cluster, pointsAt(3), 2), "sCC-ss--");
  assert.equal(changes(cluster, pointsAt(2), 0), "CCCCCC--", "nothing to compare with");
  await cut(cluster, 4);
  assert.equal(changes(cluster, pointsAt(4), 3), "sss-Cs--");
  assert.equal(changes(cluster, pointsAt(4), 2), "sCC-Cs--");
});

test("a range of grains unchanged since the older snapshot is skipped without a scan", async () => {
  const { cluster, expected } = await begin(2, 2);
  await cut(cluster, 2);
  const second = grainsPerShardRun;
  await writeAll(cluster, expected, second, second + 1, 2000);
  await cut(cluster, 3);
  // An empty grain shows as "-" only if its range was scanned, and as "s" (same) if skipped.
  assert.equal(changes(cluster, pointsAt(3), 2), "ssssssss");
  assert.equal(changes(cluster, pointsAt(3), 2, second), "C-------");
  assert.equal((await cluster.fence(cluster.epoch + 1)).status, "ok");
  assert.equal(changes(cluster, pointsAt(3), 2), "ssssssss", "another attachment changes nothing");
  await cluster.unmapRun(0, 1);
  await cut(cluster, 4);
  assert.equal(changes(cluster, pointsAt(4), 3), "-s------", "an unmap is a change");
});

test("a reply says how far an empty or unchanged stretch goes on", async () => {
  const { cluster, expected } = await begin(8, 2);
  const repeatsTo = (points: readonly Point[], since: number, firstGrain: number) => {
    const request = { shard: 0, points, since, firstGrain, grainCount: 8 };
    return findChanges(replicaOf(cluster, 1), request).repeatsToGrain;
  };
  const [near, far] = [5 * grainsPerShardRun + 3, 9 * grainsPerShardRun];
  await writeAll(cluster, expected, near, near + 1, 2000);
  await writeAll(cluster, expected, far, far + 1, 2000);
  await cut(cluster, 2);
  assert.equal(repeatsTo(pointsAt(2), 0, 0), near, "a record that is only in memory");
  assert.equal(repeatsTo(pointsAt(2), 0, near - 7), 0, "the reply ends with data");
  assert.equal(repeatsTo(pointsAt(2), 0, near), far);
  assert.ok(repeatsTo(pointsAt(2), 0, far) > 100 * far);

  await cluster.unmapRun(near, 1);
  await cut(cluster, 3);
  assert.equal(repeatsTo(pointsAt(3), 2, 0), near - 3, "unchanged up to the run of the unmap");
  await restartFromCheckpoint(cluster);
  assert.equal(repeatsTo(pointsAt(2), 0, 0), near, "a stored record that only the snapshot has");

  clone(cluster, 2, 2);
  cluster.branch = 2;
  assert.equal((await cluster.fence(9, 3)).status, "ok");
  const points = [{ branch: 2, generation: 3 }, ...pointsAt(2)];
  assert.equal(repeatsTo(points, 0, near), far, "a record of the clone's origin");
  const present = { shard: 0, view: 0, branch: 2, epoch: 9, isHandoff: false };
  const found = lookUp(replicaOf(cluster, 1), { ...present, firstGrain: 8, grainCount: 2 * far });
  assert.equal(8 + found.coveredCount, near, "a look-up of the clone stops at a past record, too");
});

test("after a restart, comparing snapshots scans all records until the next snapshot", async () => {
  const { cluster } = await begin(3, 2);
  await cut(cluster, 2);
  await cut(cluster, 3);
  await restartFromCheckpoint(cluster);
  assert.equal(changes(cluster, pointsAt(3), 2), "ss------");
  await cut(cluster, 4);
  await cut(cluster, 5);
  assert.equal(changes(cluster, pointsAt(5), 4), "ssssssss");
});

test("a snapshot is served only by an up-to-date primary that has committed its fence", async () => {
  const { cluster } = await begin(4, 2);
  assert.equal(changes(cluster, pointsAt(2), 0), null);
  assert.equal(changes(cluster, pointsAt(liveGeneration), 0), null, "the present is no snapshot");
  await cut(cluster, 2);
  assert.equal(changes(cluster, pointsAt(2), 0), "CC------");
  assert.equal(changes(cluster, pointsAt(2), 0, 0, 2), null, "a backup");
  replaceSecond(cluster);
  assert.equal(changes(cluster, pointsAt(2), 0), null, "a view that has not begun everywhere");
  await cluster.complete(3);
  assert.equal(changes(cluster, pointsAt(2), 0), "CC------");
});

test("a deleted volume's snapshot is readable after its request dedup state is freed", async () => {
  const { cluster } = await begin(5, 2);
  await cut(cluster, 2);
  const { windows } = replicaOf(cluster, 1).metadata;
  windows.retire(branch);
  assert.equal(changes(cluster, pointsAt(2), 0), null, "as far as the primary knows, it lives");
  cluster.volumes = volumesOf([]);
  cluster.tell();
  assert.equal(changes(cluster, pointsAt(2), 0), "CC------");
  assert.equal(changes(cluster, pointsAt(2), 2), "ss------", "the records are read");
});

test("a volume that is still being restored cannot be read as a snapshot yet", async () => {
  const { cluster } = await begin(7, 2);
  // The volume that a restore writes to has no snapshot, so the request is refused.
  assert.equal(changes(cluster, pointsAt(2), 0), null);
  cluster.volumes = volumesOf([]);
  cluster.tell();
  assert.equal(changes(cluster, pointsAt(2), 0), "CC------");
});

test("a clone's snapshot shows its origin's data, unaffected by later origin writes", async () => {
  const { cluster, expected } = await begin(6, 4);
  await cut(cluster, 2);
  clone(cluster, 2, 2);
  const origin = new Map(expected);
  await writeAll(cluster, expected, 0, 4, 2000);
  cluster.branch = 2;
  const epoch = 9;
  assert.equal((await cluster.fence(epoch, 2)).status, "ok");
  const own = new Map<number, string>();
  await writeAll(cluster, own, 1, 2, 3000);
  await cluster.unmapRun(2, 1);
  assert.equal((await cluster.fence(epoch, 3)).status, "ok");
  const points = [{ branch: 2, generation: 3 }, ...pointsAt(2)];
  assert.equal(changes(cluster, points, 2), "sC-s----");
  assert.equal(changes(cluster, points, 0), "CC-C----");
  const request = { shard: 0, points, since: 0, firstGrain: 0, grainCount: 40 };
  const { grains } = lookUpSnapshot(replicaOf(cluster, 1), request);
  assert.deepEqual([...grains.keys()], [0, 1, 3]);
  const keys = [...grains.values()].map(([extent]) => extent!.key.toString("hex"));
  assert.deepEqual(keys, [origin.get(0), own.get(1), origin.get(3)]);
});
