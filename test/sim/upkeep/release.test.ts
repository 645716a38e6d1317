import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkGetMessage } from "../../../brick/chunk/chunk-messages.ts";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { chunkReleaseMessage, decodeChunkMark } from "../../../brick/chunk/mark-messages.ts";
import { noOwner } from "../../../brick/chunk/owner.ts";
import { flattenFromCount } from "../../../brick/cluster/flattening.ts";
import { lossChecksOf } from "../../../brick/cluster/losses.ts";
import { decodeMapWrite } from "../../../brick/map/messages/map-messages.ts";
import { grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
import { textBytes } from "../engine/known-disk.ts";
import { ReleaseWatch } from "../engine/release-watch.ts";
import type { SimClusterOptions } from "../engine/sim-bricks.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { bricksWith, collectUntil, extentsOf, keyOf } from "../testing/replication.ts";

/** The rules of docs/internals/garbage.md, in whole clusters. */

async function start(options: SimClusterOptions = {}) {
  const cluster = await SimCluster.start({
    shardCount: 1,
    memory: { chunkCacheBytes: 0 },
    ...options,
  });
  const watch = new ReleaseWatch(cluster, assert.fail);
  const { disk } = cluster;
  const copy = async (from: number, to: number, grains = 1) => {
    const source = { uuid: disk.record.uuid, offsetBytes: from * grainBytes };
    disk.remember(to * grainBytes, disk.expected(source.offsetBytes, grains * grainBytes));
    const copied = (await disk.open()).copyFrom(source, to * grainBytes, grains * grainBytes);
    assert.ok((await cluster.world.complete(copied)).ok);
  };
  /** Waits for all releases, and checks owners and data. */
  const verify = async () => {
    await cluster.run(500);
    watch.checkOwners();
    await disk.verify();
  };
  return { cluster, disk, watch, copy, verify };
}

const storedBytes = (cluster: SimCluster) => cluster.sum(({ store }) => store.space().chunkBytes);

test("overwritten and trimmed data go at once, and no round of marks is asked for", async () => {
  const { cluster, disk, verify } = await start({
    capacityBytes: 96 * MiB,
    timing: { gcEveryMs: 500 },
  });
  await cluster.run(4000);
  const { gcEpoch } = cluster.state;
  for (let round = 0; round < 4; round += 1) {
    await disk.write(0, MiB);
    await disk.write(MiB, 4 * KiB);
  }
  await disk.unmap(0, MiB / 2);
  await verify();
  assert.equal(storedBytes(cluster), 2 * (MiB / 2 + 4 * KiB));
  await cluster.run(4000);
  assert.equal(cluster.state.gcEpoch, gcEpoch);
});

test("a late release does not drop the same data, written again", async () => {
  const { cluster, disk, verify } = await start();
  await disk.writeText(1, 0, "again");
  const first = extentsOf(cluster)[0]!;
  await disk.writeText(1, 0, "between");
  await cluster.until(() => bricksWith(cluster, first.key).length === 0);
  await disk.writeText(1, 0, "again");
  const late = { gcEpoch: 0, chunks: [first], garbageBytes: 0, historyBytes: 0 };
  for (const brick of first.holders)
    void cluster.node(1).calls.request(brick, chunkReleaseMessage, late);
  await verify();
});

test("a read that releases overtake again and again reports no loss", async () => {
  const { cluster, disk } = await start();
  const gateway = 1;
  await disk.writeText(gateway, 0, "text 0");
  const { calls, store } = cluster.node(gateway);
  // The gateway then reads its own copies by messages too, which can be held.
  store.chunks.slices.readWholeNow = () => null;
  const keys = [0, 1].map((number) => keyOf(`text ${number}`, 4 * KiB));
  const isStored = (key: Buffer) => bricksWith(cluster, key).length > 0;
  const call = calls.call.bind(calls);
  const held: Parameters<typeof call>[] = [];
  const sendHeld = () => held.splice(0).map((given) => calls.call(...given));
  calls.call = (...given) => {
    const body = given[1] === chunkGetMessage ? Buffer.concat([given[2]].flat() as Buffer[]) : null;
    if (keys.some((key) => body?.includes(key) && isStored(key))) held.push(given);
    else call(...given);
  };
  const read = disk.askRead(gateway, 0);
  // Two texts take turns, so that the read also misses one key twice, under different owners.
  for (let round = 1; round <= 5; round += 1) {
    await cluster.until(() => held.length > 0 || read.outcome !== null);
    assert.equal(read.outcome, null, `in round ${round}`);
    await disk.writeText(gateway, 0, `text ${round % 2}`);
    await cluster.until(() => !isStored(keys[1 - (round % 2)]!));
    sendHeld();
  }
  calls.call = call;
  sendHeld();
  assert.equal(await cluster.answerTo(read), "text 1");
});

test("equal grains of one write, and a copy, outlive their first grain", async () => {
  const { disk, copy, verify } = await start();
  await disk.write(0, Buffer.alloc(4 * grainBytes, 7));
  await disk.write(8 * grainBytes, grainBytes);
  await copy(8, 9);
  for (const grain of [0, 8]) await disk.write(grain * grainBytes, grainBytes);
  await verify();
});

test("a piece that is written again draws a new owner", async () => {
  const { cluster, disk } = await start({ gcEveryMs: 200 });
  const gateway = cluster.otherThan(cluster.shard().primary);
  await disk.writeText(gateway, 9, "attached");
  const { gcEpoch } = cluster.state;
  const isStale = () => cluster.state.gcEpoch > gcEpoch + 3;
  let firstOwner = noOwner;
  cluster.world.network.filter = (_from, _to, { type, reply, body }) => {
    if (type !== messageType.mapWrite || reply) return true;
    if (firstOwner === noOwner) firstOwner = decodeMapWrite(Buffer.concat(body as Buffer[]))!.owner;
    return isStale();
  };
  const write = disk.askWrite(gateway, 1, "slow", grainBytes);
  await collectUntil(cluster, isStale);
  assert.equal(await cluster.answerTo(write, 30_000), "good");
  const { owner } = extentsOf(cluster).find(({ key }) => key.equals(keyOf("slow", grainBytes)))!;
  assert.equal(new Set([noOwner, firstOwner, owner]).size, 3);
});

test("a copy that shifts a range onto itself releases none of its sources early", async () => {
  const { cluster, disk, copy, verify } = await start();
  const second = (await disk.write(0, 3 * grainBytes)).subarray(grainBytes, 2 * grainBytes);
  // The claim of the second grain is late, and the piece before it overwrites that grain.
  const untilMs = cluster.world.clock.nowMs + 1000;
  cluster.world.network.filter = (_from, _to, { type, reply, body }) => {
    if (type !== messageType.chunkMark || reply || cluster.world.clock.nowMs > untilMs) return true;
    return !decodeChunkMark(Buffer.concat(body as Buffer[]))!.chunks[0]!.key.equals(
      chunkKey(second),
    );
  };
  await copy(0, 1, 3);
  await verify();
});

test("nothing is released before its overwrite has committed", async () => {
  const { cluster, disk } = await start();
  const { primary } = cluster.shard();
  await disk.writeText(primary, 0, "old");
  await cluster.run(100);
  cluster.lose(primary, messageType.mapReplica);
  assert.equal(await cluster.answerTo(disk.askWrite(primary, 0, "new"), 500), null);
  assert.equal(bricksWith(cluster, keyOf("old", 4 * KiB)).length, 2);
});

async function deleteOlderSnapshot({ isDeposed }: { isDeposed: boolean }): Promise<void> {
  const { cluster, disk } = await start();
  await disk.writeText(1, 0, "both", grainBytes);
  await cluster.snapshot("a");
  await disk.write(0, 4 * KiB);
  await cluster.snapshot("b");
  await disk.write(0, grainBytes);
  const { map } = cluster.node(cluster.shard().primary);
  let isDropped = false;
  map.onReplaced.push((_replica, { cause }) => {
    isDropped ||= cause === "drop";
  });
  await cluster.api("POST /v1/snapshots/{name}/delete", { name: "a" });
  await cluster.until(() => isDropped);
  if (isDeposed) void map.discardReplicas();
  await cluster.run(300);
  assert.equal(bricksWith(cluster, keyOf("both", grainBytes)).length, 2);
}

test("a deleted snapshot releases nothing that may be needed: another past record", () =>
  deleteOlderSnapshot({ isDeposed: false }));

test("a deleted snapshot releases nothing that may be needed: a replaced primary", () =>
  deleteOlderSnapshot({ isDeposed: true }));

test("a copy moves no data while a holder is cut off, which then keeps the chunk", async () => {
  const { cluster, disk, copy, verify } = await start();
  await disk.write(0, grainBytes);
  const away = extentsOf(cluster)[0]!.holders.find((brick) => brick !== 1)!;
  cluster.isolate(away);
  await cluster.until(() => cluster.isDown(away));
  await copy(0, 1);
  assert.equal(storedBytes(cluster), 2 * grainBytes);
  cluster.heal();
  await cluster.until(() => !cluster.isDown(away));
  await disk.write(0, grainBytes, { retry: true });
  await verify();
  assert.deepEqual([storedBytes(cluster), cluster.copiedBytes], [4 * grainBytes, 0]);
});

test("flattening makes the chunks of its sources shared", async () => {
  const { cluster, disk, verify } = await start();
  for (let nth = 0; nth < flattenFromCount; nth += 1) {
    await disk.write(nth * grainBytes, 4 * KiB, { retry: true });
    await cluster.snapshot(`s${nth}`);
    await cluster.api("POST /v1/volumes/{name}/rollback", {
      name: volumeName,
      snapshot: `s${nth}`,
      force: true,
    });
  }
  await cluster.until(() => cluster.sum(({ map }) => map.counters.mergedRecords) > 0);
  const { key, holders } = extentsOf(cluster).filter(({ grain }) => grain === 11)[0]!;
  assert.deepEqual(
    holders.map((brick) => cluster.node(brick).store.chunks.ownerOf(key)),
    [noOwner, noOwner],
  );
  await cluster.until(() => disk.record.origins.length < flattenFromCount);
  await verify();
});

test("an atomic write that crosses shards keeps its chunks when the first shard lets go", async () => {
  const { cluster, disk, verify } = await start({ shardCount: 4 });
  const [offsetBytes, data] = [
    64 * MiB - 4 * KiB,
    Buffer.concat(["a", "b"].map((it) => textBytes(it, 4 * KiB))),
  ];
  assert.ok(
    (await cluster.world.complete((await disk.open()).writeAtomic(offsetBytes, [data]))).ok,
  );
  disk.remember(offsetBytes, data);
  assert.deepEqual(
    extentsOf(cluster)
      .filter(({ owner }) => owner === noOwner)
      .map(({ grain }) => grain),
    [1024],
  );
  await verify();
});

test("a brick learns how much it missed while it was down", async () => {
  const { cluster, disk } = await start();
  await disk.write(0, MiB);
  const away = cluster.otherThan(1, cluster.shard().primary);
  const { chunkBytes } = cluster.node(away).store.space();
  cluster.isolate(away);
  await cluster.until(() => cluster.isDown(away));
  await disk.write(0, MiB, { retry: true });
  const garbageBytes = () => cluster.node(away).gc.pressure().deadBytes;
  await cluster.run(1000);
  cluster.heal();
  await cluster.until(() => garbageBytes() > 0);
  assert.equal(garbageBytes(), chunkBytes);
});

test("marks do not search for chunks that were just released", async () => {
  const { cluster, disk } = await start({ gcEveryMs: 200 });
  await disk.write(0, grainBytes);
  // The walk has read the record, and its marks are looked up after the release.
  let isMarking = false;
  cluster.world.network.filter = (_from, _to, { type }) => {
    isMarking ||= type === messageType.chunkMark;
    return type !== messageType.chunkMark;
  };
  for (const { store } of cluster.nodes.values())
    Object.defineProperty(store.marks, "mayKeep", { get: () => false, set() {} });
  await collectUntil(cluster, () => isMarking);
  await disk.write(0, grainBytes);
  await cluster.run(300);
  cluster.world.network.filter = null;
  await cluster.run(5000);
  const searches = cluster.sum(({ gc }) => gc.counters.broadcasts + gc.counters.shortfalls);
  assert.deepEqual([searches, lossChecksOf(cluster.state).round], [0, 0]);
});
