import assert from "node:assert/strict";
import { test } from "node:test";
import { branch, type MapCluster, replicaOf } from "../../test/testing/map/map-cluster.ts";
import {
  begin,
  replaceSecond,
  verify,
  writeAll,
} from "../../test/testing/map/map-cluster-writes.ts";
import { MapScene } from "../../test/testing/map/map-scene.ts";
import { announce, clone, cut, keysAt, pointsAt } from "../../test/testing/map/map-snapshots.ts";
import { chunkKey } from "../chunk/key.ts";
import { noOwner } from "../chunk/owner.ts";
import { pastBranch } from "../cluster/branch-numbers.ts";
import { liveGeneration } from "../cluster/branches.ts";
import type { Point } from "../cluster/cluster-state.ts";
import { sectorsPerGrain } from "../sizes.ts";
import { readThrough } from "./replica/read-points.ts";
import { proposeRewrite } from "./replica/upkeep-changes.ts";
import type { Extent } from "./table/grain.ts";
import { encodeGrain } from "./table/grain.ts";

const generationOf = (cluster: MapCluster, brick = 1) =>
  replicaOf(cluster, brick).metadata.windows.get(branch)?.generation;

/** Lists the records saved for snapshots, each as its grain and the generation that changed it. */
function pastKeys(cluster: MapCluster): string[] {
  const { table, metadata } = replicaOf(cluster, 1);
  const after = { branch: pastBranch(branch), grain: 0, generation: 0 };
  const { entries } = table.scan("base", 0, metadata.incarnation, after, 100);
  return entries.map(({ grain, generation }) => `${grain} before ${generation}`);
}

test("a snapshot keeps the old content of every grain, on all replicas", async () => {
  const { cluster, expected } = await begin(1);
  const taken = new Map<number, Map<number, string>>();
  for (const generation of [2, 3, 4]) {
    await cut(cluster, generation);
    taken.set(generation, new Map(expected));
    await writeAll(cluster, expected, generation, 10 + 3 * generation, 1000 * generation);
    await cluster.unmapRun(12 + generation, 2);
    for (const grain of [12 + generation, 13 + generation]) expected.delete(grain);
  }
  await cluster.world.runFor(200);
  for (const brick of [1, 2]) {
    for (const [generation, grains] of taken) {
      const found = keysAt(cluster, brick, pointsAt(generation));
      assert.deepEqual(found, grains, `brick ${brick}, generation ${generation}`);
    }
  }
  await verify(cluster, expected);
});

test("writes wait for a snapshot's fence to commit, and then proceed at once", async () => {
  const scene = await MapScene.begin();
  await scene.put(1, "before");
  await scene.put(2, "before");
  announce(scene, 2);
  // Brick 2 does not acknowledge the fence yet.
  scene.hold(2, 1);
  const fence = scene.postFence(1, 2);
  const writes = [scene.post(1, "behind"), scene.post(2, null)];
  await scene.run();
  assert.deepEqual(
    [fence, ...writes].map(({ statuses }) => statuses),
    [[], [], []],
  );
  const { metadata } = scene.replica(1);
  assert.equal(metadata.lastOp - metadata.commitOp, 1, "only the fence is in flight");
  scene.hold(2, 1, false);
  // 5 ms is far less than the gateway's retry timer, so a retry cannot explain the result.
  await scene.run(5);
  assert.deepEqual(
    [fence, ...writes].map(({ statuses }) => statuses),
    [["ok"], ["ok"], ["ok"]],
  );
  assert.equal(await scene.at(1), "behind");
  assert.equal(await scene.at(2), null);
  assert.deepEqual([...keysAt(scene, 1, pointsAt(2)).keys()], [1, 2]);
});

test("an old map record is saved at most once per snapshot, and only if one reads it", async () => {
  const { cluster, expected } = await begin(2, 4);
  await writeAll(cluster, expected, 0, 4, 2000);
  assert.deepEqual(pastKeys(cluster), []);
  await cut(cluster, 2);
  await writeAll(cluster, expected, 0, 2, 3000);
  await writeAll(cluster, expected, 0, 2, 4000);
  assert.deepEqual(pastKeys(cluster), ["0 before 2", "1 before 2"]);
  await cut(cluster, 3);
  cluster.snapshots = [];
  cluster.tell();
  await writeAll(cluster, expected, 0, 4, 5000);
  assert.deepEqual(pastKeys(cluster), ["0 before 2", "1 before 2"], "nobody reads generation 3");
});

test("of several in-flight writes to a grain, only the first saves its old record", async () => {
  const scene = await MapScene.begin();
  await scene.put(1, "before");
  await cut(scene, 2);
  scene.hold(2, 1);
  for (const text of ["a", "b", "c"]) scene.post(1, text);
  await scene.run();
  const preserved = [...scene.replica(1).pending.values()].map((entry) => entry.preserved.length);
  assert.deepEqual(preserved, [1, 0, 0]);
});

test("a primary saves old records for a snapshot that is not in its cluster state yet", async () => {
  const { cluster, expected } = await begin(3, 4);
  const before = new Map(expected);
  // The gateway knows generation 2 already, the bricks do not.
  assert.equal((await cluster.fence(cluster.epoch, 2)).status, "ok");
  await writeAll(cluster, expected, 0, 4, 2000);
  assert.deepEqual(keysAt(cluster, 1, pointsAt(2)), before);
});

test("the snapshot counter survives a gateway takeover, a new replica and a restart", async () => {
  const { cluster, expected } = await begin(4, 4);
  await cut(cluster, 2);
  const before = new Map(expected);
  assert.equal((await cluster.fence(cluster.epoch + 1)).status, "ok");
  assert.equal(generationOf(cluster), 2);
  replaceSecond(cluster);
  await writeAll(cluster, expected, 0, 2, 2000);
  await cluster.complete(3);
  assert.equal(generationOf(cluster, 3), 2);
  cluster.crash(1);
  cluster.crash(3);
  for (const brick of [1, 3]) await cluster.start(brick);
  cluster.view({ primary: 3, members: [1, 3], chain: [] });
  await verify(cluster, expected);
  await writeAll(cluster, expected, 0, 4, 3000);
  await cluster.world.runFor(200);
  for (const brick of [1, 3]) {
    assert.equal(generationOf(cluster, brick), 2);
    assert.deepEqual(keysAt(cluster, brick, pointsAt(2)), before);
  }
});

test("a replica that was down receives the records saved for snapshots meanwhile", async () => {
  const { cluster, expected } = await begin(8, 4);
  cluster.crash(2);
  cluster.view({ primary: 1, members: [1], chain: [cluster.shard] });
  const before = new Map(expected);
  await cut(cluster, 2);
  await writeAll(cluster, expected, 0, 2, 2000);
  await cluster.unmapRun(2, 2);
  await cluster.start(2);
  const { chain } = cluster.shard;
  cluster.view({ primary: 1, members: [1], candidates: [2], transfer: true, chain });
  await cluster.complete(2);
  assert.deepEqual(keysAt(cluster, 2, pointsAt(2)), before);
});

test("a write waits while the record that it must save for a snapshot is being rewritten", async () => {
  const scene = await MapScene.begin();
  await scene.put(1, "before");
  await cut(scene, 2);
  const replica = scene.replica(1);
  const place = { branch, grain: 1, generation: 0 };
  const old = replica.table.get("base", 0, replica.metadata.incarnation, place)!;
  const key = chunkKey(Buffer.from("rewritten"));
  const record = encodeGrain({ ...old, extents: [{ ...old.extents[0]!, key }] });
  scene.hold(2, 1);
  proposeRewrite(replica, { ...place, records: [{ generation: 0, record }] }, 0, () => {});
  const write = scene.post(1, "behind");
  await scene.run();
  assert.equal(
    replica.metadata.lastOp - replica.metadata.commitOp,
    1,
    "only the rewrite is in flight",
  );
  scene.hold(2, 1, false);
  await scene.run(5);
  assert.deepEqual(write.statuses, ["ok"]);
  // The snapshot must point to the rewritten chunk, because GC may now delete the old one.
  assert.deepEqual(keysAt(scene, 1, pointsAt(2)), new Map([[1, key.toString("hex")]]));
});

test("a write that is resent after its chunk was coded is not told that fragments are copies", async () => {
  const scene = await MapScene.begin();
  await scene.put(1, "landed", { sequence: 1 });
  const replica = scene.replica(1);
  const place = { branch, grain: 1, generation: 0 };
  const old = replica.table.get("base", 0, replica.metadata.incarnation, place)!;
  const coded = { ...old.extents[0]!, dataFragments: 2, holders: [3, 0, 1] };
  const record = encodeGrain({ ...old, extents: [coded] });
  proposeRewrite(replica, { ...place, records: [{ generation: 0, record }] }, 0, () => {});
  await scene.run(5);
  const again = scene.post(1, "landed", { sequence: 1 });
  await scene.run();
  assert.deepEqual([again.statuses, again.holders], [["ok"], []]);
});

test("updating a chunk's location in a snapshot's record leaves the live record alone", async () => {
  const { cluster, expected } = await begin(9, 1);
  await cut(cluster, 2);
  const key = Buffer.from(expected.get(0)!, "hex");
  await writeAll(cluster, expected, 0, 1, 2000);
  cluster.branch = pastBranch(branch);
  await cluster.rehint({ grain: 0, generation: 2, key, owner: noOwner, holders: [3] });
  const holders = (points: readonly Point[]) =>
    readThrough(replicaOf(cluster, 1), points, 0, 1)
      .get(0)!
      .map((extent) => extent.holders);
  assert.deepEqual(holders(pointsAt(2)), [[3]]);
  assert.deepEqual(holders(pointsAt(liveGeneration)), [[1, 2]]);
});

test("an unmap that must save many records for a snapshot uses several log entries", async () => {
  const { cluster } = await begin(5, 1);
  const extentAt = (firstSector: number, grain: number): Extent => {
    const key = Buffer.alloc(32, 1 + grain);
    return {
      firstSector,
      sectorCount: 1,
      chunkSector: 0,
      chunkSectors: 1,
      key,
      owner: noOwner,
      holders: [1],
    };
  };
  const grains = 80;
  for (const brick of [1, 2]) {
    const { table, metadata } = replicaOf(cluster, brick);
    for (let grain = 0; grain < grains; grain += 1) {
      const sectors = Array.from({ length: sectorsPerGrain }, (_, at) => extentAt(at, grain));
      const value = { op: 1, generation: 1, extents: sectors };
      table.put("base", 0, metadata.incarnation, { branch, grain, generation: 0 }, value);
    }
  }
  const before = keysAt(cluster, 1, pointsAt(2));
  await cut(cluster, 2);
  const { lastOp } = replicaOf(cluster, 1).metadata;
  assert.equal((await cluster.unmapRun(0, grains)).status, "ok");
  assert.equal(replicaOf(cluster, 1).metadata.lastOp - lastOp, 3);
  await cluster.world.runFor(200);
  for (const brick of [1, 2]) assert.deepEqual(keysAt(cluster, brick, pointsAt(2)), before);
  assert.equal((await cluster.lookup(0, grains)).grains.size, 0);
});

test("a clone reads its origin, except where it was written or unmapped", async () => {
  const { cluster, expected } = await begin(6, 3);
  await cut(cluster, 2);
  clone(cluster, 2, 2);
  // Later writes to the origin volume must not affect the clone.
  const before = new Map(expected);
  await writeAll(cluster, expected, 0, 3, 2000);
  cluster.branch = 2;
  await cluster.fence(9);
  await verify(cluster, before);
  assert.equal((await cluster.unmapRun(0, 2)).status, "ok");
  assert.equal((await cluster.send(2, 2, 12, 2, null)).status, "ok");
  assert.equal((await cluster.lookup(0, 2)).grains.size, 0);
  const sectors = await cluster.sectors(2);
  const mapped = sectors.flatMap((key, at) => (key === before.get(2) ? [at] : []));
  assert.deepEqual(mapped, [8, 9, 10, 11, 14, 15]);
  cluster.branch = branch;
  cluster.epoch = 5;
  await verify(cluster, expected);
});

test("a look-up is not answered until the brick knows whether the volume is a clone", async () => {
  const { cluster } = await begin(7, 2);
  await cut(cluster, 2);
  clone(cluster, 2, 2);
  cluster.branch = 2;
  await cluster.fence(9);
  const { volumes } = cluster;
  cluster.volumes = {};
  cluster.tell();
  await assert.rejects(cluster.lookup(0, 2), /no look-up succeeded/);
  cluster.volumes = volumes;
  cluster.tell();
  assert.equal((await cluster.lookup(0, 2)).grains.size, 2);
});

test("one entry relocates several chunks of one record, on every replica", async () => {
  const { cluster } = await begin(1);
  const places = [
    [40, 0],
    [40, 8],
    [41, 0],
  ] as const;
  for (const [tag, [grain, sector]] of places.entries()) await cluster.write(grain, sector, 8, tag);
  const { grains } = await cluster.lookup(40, 2);
  const hints = [...grains].flatMap(([grain, extents]) =>
    extents.map(({ key }, at) => ({
      grain,
      generation: 0,
      key,
      owner: noOwner,
      holders: [grain, at + 1],
    })),
  );
  await cluster.rehint(...hints);
  await cluster.world.runFor(1000);
  for (const brick of [1, 2]) {
    const found = readThrough(replicaOf(cluster, brick), pointsAt(liveGeneration), 40, 2);
    const holders = [...found.values()].flat().map((extent) => extent.holders.join());
    assert.deepEqual(holders, ["40,1", "40,2", "41,1"]);
  }
});
