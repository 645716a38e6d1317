import assert from "node:assert/strict";
import { test } from "node:test";
import { kindOf, replicaOf } from "../../test/testing/map/map-cluster.ts";
import {
  begin,
  replaceSecond,
  verify,
  writeAll,
} from "../../test/testing/map/map-cluster-writes.ts";
import { chunkKey } from "../chunk/key.ts";
import { noOwner } from "../chunk/owner.ts";
import { type GroupPart, groupPartsMax } from "./messages/group.ts";
import { holdersMax } from "./table/grain.ts";

test("a primary serves nothing once its lease expires, and resumes when it is renewed", async () => {
  const { cluster, expected } = await begin(4);
  cluster.crash(1);
  const { map } = await cluster.start(1, 2000);
  cluster.view({ primary: 1, members: [1, 2] });
  assert.equal((await cluster.fence(6)).status, "ok");
  await verify(cluster, expected);
  await cluster.world.runFor(2000);
  // Even reads must fail, because a new primary may have accepted writes meanwhile.
  await assert.rejects(cluster.lookup(0, 20), /no look-up succeeded/);
  await assert.rejects(cluster.write(1, 0, 8, 77), /no answer that counts/);
  await assert.rejects(cluster.fence(7), /no answer that counts/);
  map.setLease(Number.POSITIVE_INFINITY);
  assert.equal((await cluster.fence(7)).status, "ok");
  await verify(cluster, expected);
});

for (const seed of [1, 2, 3]) {
  test(`seed ${seed}: a write is stored on both replicas and can be read back`, async () => {
    const { cluster, expected } = await begin(seed);
    await verify(cluster, expected);
    for (const brick of [1, 2]) {
      const { store } = cluster.nodes.get(brick)!;
      for (const key of expected.values()) assert.ok(store.chunks.has(Buffer.from(key, "hex")));
    }
  });

  test(`seed ${seed}: a retried write commits once, and a cancelled write never commits`, async () => {
    const { cluster } = await begin(seed, 2);
    const first = Buffer.alloc(512, 1);
    const second = Buffer.alloc(512, 2);
    cluster.sequence += 1;
    const sequence = cluster.sequence;
    assert.equal((await cluster.send(sequence, 50, 0, 1, first)).status, "ok");
    assert.equal((await cluster.send(sequence, 50, 0, 1, second)).status, "ok");
    assert.equal((await cluster.sectors(50))[0], chunkKey(first).toString("hex"));
    assert.equal((await cluster.cancel(sequence)).status, "ok");
    assert.equal((await cluster.cancel(sequence + 1)).status, "cancelled");
    assert.equal((await cluster.send(sequence + 1, 50, 0, 1, second)).status, "cancelled");
    assert.equal((await cluster.sectors(50))[0], chunkKey(first).toString("hex"));
  });

  test(`seed ${seed}: a fenced gateway is refused, before and after a failover`, async () => {
    const { cluster } = await begin(seed, 2);
    assert.equal((await cluster.fence(7)).status, "ok");
    cluster.epoch = 5;
    cluster.sequence = 100;
    assert.equal((await cluster.write(1, 0, 1, 5)).status, "fenced");
    cluster.crash(1);
    cluster.view({ primary: 2, members: [2], chain: [cluster.shard] });
    assert.equal((await cluster.write(1, 0, 1, 5)).status, "fenced");
  });

  test(`seed ${seed}: a new replica logs new writes while it receives the older records`, async () => {
    const { cluster, expected } = await begin(seed);
    cluster.crash(2);
    cluster.view({ primary: 1, members: [1], candidates: [3], chain: [cluster.shard] });
    await writeAll(cluster, expected, 10, 30, 2000);
    await verify(cluster, expected);
    for (let grain = 10; grain < 30; grain += 1) {
      const key = Buffer.from(expected.get(grain)!, "hex");
      assert.ok(cluster.nodes.get(3)!.store.chunks.has(key));
    }
    cluster.shard = { ...cluster.shard, transfer: true };
    cluster.tell();
    await cluster.complete(3);
    // Check that the copied records are durable: after a power cut, the new replica serves alone.
    cluster.crash(1);
    cluster.crash(3);
    await cluster.start(3);
    cluster.view({ primary: 3, members: [3], chain: [] });
    await verify(cluster, expected);
  });

  test(`seed ${seed}: a change of a chunk's locations reaches a replica being rebuilt`, async () => {
    const { cluster, expected } = await begin(seed);
    const key = Buffer.from(expected.get(3)!, "hex");
    cluster.crash(2);
    const chain = [cluster.shard];
    cluster.view({ primary: 1, members: [1], candidates: [3], transfer: true, chain });
    await cluster.rehint({ grain: 3, generation: 0, key, owner: noOwner, holders: [1, 3] });
    await cluster.complete(3);
    await cluster.rehint({ grain: 3, generation: 0, key, owner: noOwner, holders: [1, 4] });
    // Fail over to the rebuilt replica, and check that it has the new locations too.
    cluster.view({ primary: 3, members: [1, 3], chain: [] });
    const { grains } = await cluster.lookup(3, 1);
    assert.deepEqual(grains.get(3)![0]!.holders, [1, 4]);
  });

  test(`seed ${seed}: a returning replica learns chunk locations from its replacement`, async () => {
    const { cluster, expected } = await begin(seed);
    const key = Buffer.from(expected.get(3)!, "hex");
    cluster.crash(2);
    cluster.view({ primary: 1, members: [1], candidates: [3], chain: [cluster.shard] });
    await cluster.rehint({ grain: 3, generation: 0, key, owner: noOwner, holders: [1, 3] });
    // Further writes tell the new replica that the location change has committed.
    await writeAll(cluster, expected, 10, 12, 3000);
    cluster.crash(1);
    await cluster.start(2);
    assert.equal(await cluster.recover([2, 3], false), 2);
    const { grains } = await cluster.lookup(3, 1);
    assert.deepEqual(grains.get(3)![0]!.holders, [1, 3]);
    await verify(cluster, expected);
  });

  test(`seed ${seed}: a write that spans a view change lists the new view's bricks`, async () => {
    const { cluster } = await begin(seed, 2);
    const holders = async (grain: number) =>
      (await cluster.lookup(grain, 1)).grains.get(grain)?.map((extent) => [...extent.holders]);
    // Brick 2 is down when the write arrives, and brick 3 replaces it while the write waits.
    cluster.crash(2);
    const whole = cluster.shard;
    cluster.world.after(300, () => {
      cluster.view({ primary: 1, members: [1], candidates: [3], chain: [whole] });
    });
    assert.equal((await cluster.write(50, 0, 4, 9)).status, "ok");
    assert.deepEqual(await holders(50), [[1, 3]]);
    assert.deepEqual(await holders(1), [[1, 2]], "what had committed before stays as it was");
    cluster.crash(3);
    const chain = [whole, cluster.shard];
    cluster.world.after(300, () => cluster.view({ primary: 1, members: [1], chain }));
    assert.equal((await cluster.write(60, 0, 4, 10)).status, "ok");
    assert.deepEqual([await holders(60), await holders(50)], [[[1]], [[1, 3]]]);
  });

  test(`seed ${seed}: a replica that was down catches up on writes and unmaps`, async () => {
    const { cluster, expected } = await begin(seed, 200);
    cluster.crash(2);
    const whole = cluster.shard;
    cluster.view({ primary: 1, members: [1], candidates: [3], chain: [whole] });
    await writeAll(cluster, expected, 0, 20, 3000);
    // A grain that is unmapped while the member is down must not reappear when it returns.
    cluster.sequence += 1;
    assert.equal((await cluster.send(cluster.sequence, 150, 0, 128, null)).status, "ok");
    expected.delete(150);
    const before = cluster.nodes.get(1)!.map.counters.transferBytes;
    await cluster.start(2);
    const chain = [whole, cluster.shard];
    cluster.view({ primary: 1, members: [1], candidates: [2, 3], transfer: true, chain });
    await cluster.complete(2);
    const moved = cluster.nodes.get(1)!.map.counters.transferBytes - before;
    assert.ok(moved > 0);
    cluster.crash(1);
    cluster.view({ primary: 2, members: [2], chain: [...chain, cluster.shard] });
    await verify(cluster, expected);
    assert.deepEqual(new Set(await cluster.sectors(150)), new Set([null]));
  });

  test(`seed ${seed}: writes survive repeated power cuts of all replicas`, async () => {
    const { cluster, expected } = await begin(seed);
    for (let round = 0; round < 3; round += 1) {
      for (const brick of [1, 2]) cluster.crash(brick);
      for (const brick of [1, 2]) await cluster.start(brick);
      const primary = 1 + (round % 2);
      cluster.view({ primary, members: [1, 2] });
      await verify(cluster, expected);
      await writeAll(cluster, expected, 0, 5, 4000 + 100 * round);
    }
    await verify(cluster, expected);
  });

  test(`seed ${seed}: a shard with no complete replica recovers by merging logs`, async () => {
    const { cluster, expected } = await begin(seed);
    const whole = cluster.shard;
    cluster.crash(2);
    cluster.view({ primary: 1, members: [1], candidates: [3], chain: [whole] });
    await writeAll(cluster, expected, 5, 30, 5000);
    // Lose the only complete replica. The stale one and the new one together have all entries.
    cluster.crash(1);
    await cluster.start(2);
    const leader = await cluster.recover([2, 3], false);
    assert.equal(leader, 2);
    await verify(cluster, expected);
    await writeAll(cluster, expected, 0, 10, 6000);
    const candidate = 3;
    await cluster.complete(candidate);
    cluster.crash(leader);
    cluster.view({ primary: candidate, members: [candidate], chain: [] });
    await verify(cluster, expected);
  });

  test(`seed ${seed}: a backup replica that restarts resumes in the same view`, async () => {
    const { cluster, expected } = await begin(seed);
    cluster.crash(2);
    await cluster.start(2);
    await writeAll(cluster, expected, 0, 10, 7000);
    cluster.crash(1);
    cluster.view({ primary: 2, members: [2], chain: [cluster.shard] });
    await verify(cluster, expected);
  });
}

test("a commit is piggybacked on the next write, or sent separately if none follows", async () => {
  const { cluster, expected } = await begin(11);
  const { network, clock } = cluster.world;
  let toldAlone = 0;
  network.filter = (_from, _to, message) => {
    if (kindOf(message) === "commit") toldAlone += 1;
    return true;
  };
  const startMs = clock.nowMs;
  for (let round = 0; clock.nowMs - startMs < 200; round += 1) {
    await writeAll(cluster, expected, 0, 20, 2000 + round);
  }
  assert.equal(toldAlone, 0);
  await cluster.world.runFor(100);
  assert.equal(toldAlone, 1);
  assert.equal(replicaOf(cluster, 2).metadata.commitOp, replicaOf(cluster, 1).metadata.commitOp);
});

test("a rebuilding replica that restarts on an idle shard still completes its rebuild", async () => {
  const { cluster } = await begin(10);
  replaceSecond(cluster);
  await cluster.complete(3);
  cluster.crash(3);
  await cluster.start(3);
  await cluster.complete(3);
});

const groupKey = Buffer.alloc(32, 0xab);

function part(grain: number, isHandoff: boolean, key: Buffer | null = groupKey): GroupPart {
  const where = { grain, grainCount: 0 as const, firstSector: 8, sectorCount: 8 };
  const holders = key === null ? [] : [1, 2];
  return { ...where, chunkSector: 0, chunkSectors: 8, key, owner: noOwner, holders, isHandoff };
}

test("grains in transit to another shard are kept apart, listed, and survive failover", async () => {
  const { cluster, expected } = await begin(9);
  // Two atomic writes, so far apart in the volume that they are listed in separate replies.
  assert.equal((await cluster.group([part(3, false), part(4, true), part(6, true)])).status, "ok");
  assert.equal((await cluster.group([part(3000, true), part(3005, true)])).status, "ok");
  expected.set(3, groupKey.toString("hex"));
  await verify(cluster, expected);
  const owedFrom = async (grain: number) => {
    const { coveredCount, grains } = await cluster.lookup(grain, groupPartsMax, true);
    assert.equal(coveredCount, groupPartsMax);
    return [...grains.keys()];
  };
  assert.deepEqual(await owedFrom(0), [4, 6]);
  assert.deepEqual(await owedFrom(5), [6]);
  assert.deepEqual(await owedFrom(7), [3000, 3005]);
  assert.deepEqual(await owedFrom(3006), []);
  // After a power cut, fail over to brick 2, and later to brick 3, which is rebuilt from it.
  for (const brick of [1, 2]) cluster.crash(brick);
  for (const brick of [1, 2]) await cluster.start(brick);
  const chain = [{ view: 1, primary: 1, primaryBoot: 1, members: [1, 2], candidates: [] }];
  cluster.view({ primary: 2, members: [2], candidates: [3], transfer: true, chain });
  assert.equal((await cluster.fence(6)).status, "ok");
  assert.deepEqual(await owedFrom(0), [4, 6]);
  // Removed grains leave tombstones while a brick is down. These must not be listed for handoff.
  assert.equal((await cluster.group([part(4, true, null), part(6, true, null)])).status, "ok");
  assert.deepEqual(await owedFrom(0), [3000, 3005]);
  await cluster.complete(3);
  cluster.view({ primary: 3, members: [3, 2] });
  assert.deepEqual(await owedFrom(0), [3000, 3005]);
  await verify(cluster, expected);
});

test("a shard may have more replicas than a map record can list as chunk locations", async () => {
  const { cluster } = await begin(1, 2);
  const bricks = Array.from({ length: holdersMax + 1 }, (_, at) => at + 1);
  for (const brick of bricks.slice(3)) await cluster.start(brick);
  const candidates = bricks.slice(2);
  cluster.view({ primary: 1, members: [1, 2], candidates, chain: [cluster.shard] });
  const bytes = Buffer.alloc(512, 7);
  assert.equal((await cluster.send(100, 50, 0, 1, bytes)).status, "ok");
  const { grains } = await cluster.lookup(50, 1);
  assert.deepEqual(grains.get(50)![0]!.holders, bricks.slice(0, holdersMax));
  for (const brick of bricks) {
    assert.ok(cluster.nodes.get(brick)!.store.chunks.has(chunkKey(bytes)), `brick ${brick}`);
  }
});

test("a returning replica gets the unmaps it missed from the replica that replaced it", async () => {
  const { cluster, expected } = await begin(1);
  cluster.crash(2);
  cluster.view({ primary: 1, members: [1], candidates: [3], chain: [cluster.shard] });
  assert.equal((await cluster.unmapRun(3, 2)).status, "ok");
  // Further writes tell the new replica that the unmap has committed.
  await writeAll(cluster, expected, 10, 12, 3000);
  cluster.crash(1);
  await cluster.start(2);
  assert.equal(await cluster.recover([2, 3], false), 2);
  for (const grain of [3, 4]) {
    assert.ok((await cluster.sectors(grain)).every((key) => key === null));
    expected.delete(grain);
  }
  await verify(cluster, expected);
});
