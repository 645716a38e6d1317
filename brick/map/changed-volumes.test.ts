import assert from "node:assert/strict";
import { test } from "node:test";
import { branch, type MapCluster } from "../../test/testing/map/map-cluster.ts";
import { begin, writeAll } from "../../test/testing/map/map-cluster-writes.ts";
import { encodeRecoveryPoints } from "../cluster/recovery-points.ts";

const epoch = 5;

/** Takes a recovery point of the test cluster's only volume. */
async function takeRecoveryPoint(cluster: MapCluster, generation: number): Promise<void> {
  assert.equal((await cluster.fence(epoch, generation)).status, "ok");
  const recoveryPoints = encodeRecoveryPoints([
    { generation, clusterS: generation, wallS: generation },
  ]);
  const lines = [{ branch, origins: [], sizeBytes: 2 ** 20, recoveryPoints }];
  cluster.journals = { volume1: { windowMs: 3_600_000, everyMs: 10_000, lines } };
  cluster.tell();
}

test("a primary reports the volumes changed since their newest recovery point", async () => {
  const { cluster, expected } = await begin(1, 4);
  const changed = () => [1, 2].map((brick) => cluster.nodes.get(brick)!.map.changedVolumes());
  await takeRecoveryPoint(cluster, 2);
  assert.deepEqual(changed(), [[], []]);
  await writeAll(cluster, expected, 0, 1, 2000);
  assert.deepEqual(changed(), [["volume1"], []], "only its primary tells");
  await takeRecoveryPoint(cluster, 3);
  assert.deepEqual(changed(), [[], []]);
  cluster.view({ primary: 2, members: [1, 2] });
  await writeAll(cluster, expected, 0, 1, 3000);
  cluster.view({ primary: 1, members: [1, 2] });
  await cluster.fence(epoch + 1);
  assert.deepEqual(changed(), [["volume1"], []], "what it has applied as a backup counts, too");
});

test("after a restart, a volume counts as changed until its next recovery point", async () => {
  const { cluster } = await begin(2, 4);
  await takeRecoveryPoint(cluster, 2);
  for (const { store } of cluster.nodes.values()) store.checkpoint();
  await cluster.world.runFor(500);
  cluster.crash(1);
  cluster.crash(2);
  for (const brick of [1, 2]) await cluster.start(brick);
  cluster.view({ primary: 1, members: [1, 2] });
  const changed = () => cluster.nodes.get(1)!.map.changedVolumes();
  assert.deepEqual(changed(), ["volume1"]);
  await takeRecoveryPoint(cluster, 3);
  assert.deepEqual(changed(), []);
});
