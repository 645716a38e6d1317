import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { flattenFromCount } from "../../../brick/cluster/flattening.ts";
import { type MapWriteRequest, mapWriteMessage } from "../../../brick/map/messages/map-messages.ts";
import { decodeReplicaHead } from "../../../brick/map/replica/replica-messages.ts";
import { partsOf } from "../../../brick/map/table/stored-parts.ts";
import type { LocalMessage } from "../../../brick/platform/codec.ts";
import { type BrickNumber, grainBytes, KiB } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
import { shortOfCopies } from "../engine/copies.ts";
import { badCopies } from "../engine/listed-copies.ts";
import { sceneFor } from "../handover/scene.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { protect, startForCodes } from "../testing/codes.ts";
import { bricksWith, collectUntil, extentsOf } from "../testing/replication.ts";
import { healthAt } from "../testing/status.ts";

/** Every copy that the map lists exists, or its brick heals it and status says so. */

test("a small write that a joining replica never got survives the loss of both old ones", async () => {
  const { cluster, victim: backup } = await sceneFor("replica", { bricks: 5 });
  const third = cluster.otherThan(1, backup);
  await cluster.disk.writeText(1, 20, "small");
  // The backup replica does not hear that this write has committed, and the transfer takes long.
  cluster.world.network.filter = (from, to, { type, body }) => {
    if (from !== 1 || type !== messageType.mapReplica) return true;
    return to !== backup && decodeReplicaHead(Buffer.concat(body as Buffer[]))!.kind !== "records";
  };
  await cluster.api("POST /v1/volumes/{name}/pin", { name: volumeName, brick: third });
  await cluster.until(() => (cluster.node(third).map.log.get(0)?.metadata.overlayFrom ?? 0) > 0);
  cluster.dismiss(1);
  await cluster.until(() => cluster.shard().primary === backup);
  await cluster.run(10_000);
  assert.deepEqual(badCopies(cluster), []);
  const remove = (number: BrickNumber) =>
    cluster.at(third).api("POST /v1/bricks/{number}/remove", { number, lost: true });
  await remove(1);
  await cluster.poll(async () => (await healthAt(cluster, third)).state === "ok", 300_000);
  cluster.dismiss(backup);
  assert.equal(await cluster.disk.readText(third, 20), "small");
});

test("a view that returns to its old bricks corrects the hint of the view between", async () => {
  const { cluster, victim: backup } = await sceneFor("replica");
  const third = cluster.otherThan(1, backup);
  await cluster.handOver(1);
  cluster.sicken(backup, 250, 60_000);
  // The third brick dies just when it is to stand in for the slow one.
  cluster.stateListeners.push((_brick, { bricks }) => {
    if (bricks[backup]!.isBypassed && cluster.nodes.has(third) && !bricks[third]!.absences)
      cluster.world.after(0, () => cluster.nodes.has(third) && cluster.crash(third));
  });
  for (let at = 0; !cluster.node(1).map.log.get(0)!.view!.candidates.includes(third); at += 1) {
    cluster.disk.askWrite(1, 20 + at, `small ${at}`);
    await cluster.run(100);
  }
  await cluster.until(() => cluster.isDown(third));
  await cluster.run(6000);
  await cluster.boot(third);
  assert.deepEqual(badCopies(cluster), []);
});

test("a copy that is guarded again does not list a holder that has swept its chunk", async () => {
  const cluster = await SimCluster.start({ bricks: 5, shardCount: 1, gcEveryMs: 200 });
  const { disk, world } = cluster;
  const target = await cluster.volume("target");
  const key = chunkKey(await disk.write(0, grainBytes));
  const source = (grain: number) => ({ uuid: disk.record.uuid, offsetBytes: grain * grainBytes });
  // Grain 1 is a copy, so it has no owner.
  await world.complete((await disk.open()).copyFrom(source(0), grainBytes, grainBytes));
  await disk.write(0, grainBytes);
  const { holders } = extentsOf(cluster).find(({ grain }) => grain === 1)!;
  const sweeper = holders.find((brick) => brick !== 1)!;
  // The other holder is late with its sweeps.
  cluster.node(1).store.marks.maySweep = () => false;
  const { calls } = cluster.node(1);
  const call = calls.call.bind(calls);
  let [isHeld, heldCount] = [true, 0];
  calls.call = (...given) => {
    const isCopy =
      given[1] === mapWriteMessage &&
      (given[2] as LocalMessage<MapWriteRequest>).value.part !== null;
    if (!isCopy || !isHeld) return call(...given);
    heldCount += 1;
    world.after(100, () => calls.call(...given));
  };
  const copied = (await target.open(1)).copyFrom(source(1), 0, grainBytes);
  await cluster.until(() => heldCount > 0);
  await disk.write(grainBytes, grainBytes);
  await collectUntil(cluster, () => !bricksWith(cluster, key).includes(sweeper));
  await cluster.takeDown(sweeper);
  isHeld = false;
  assert.ok((await world.complete(copied)).ok);
  await cluster.boot(sweeper);
  assert.deepEqual(badCopies(cluster), []);
});

/** Brick 1 leads the shard and serves the volume. No round of marks is due. */
async function begin(options: SimClusterOptions = {}): Promise<SimCluster> {
  const usual = { shardCount: 1, memory: { chunkCacheBytes: 0 } };
  const cluster = await SimCluster.start({ ...usual, ...options });
  await cluster.disk.write(0, 8 * grainBytes, { through: 1 });
  await cluster.until(() => cluster.shard().primary === 1 && cluster.isWhole());
  return cluster;
}

/** Takes a grain's first copy or fragment from the holder that a read asks first. */
function dropCopy(cluster: SimCluster, grain: number): BrickNumber {
  const { key, holders } = partsOf(extentsOf(cluster).find((it) => it.grain === grain)!)[0]!;
  const brick = holders.includes(1) ? 1 : holders[0]!;
  cluster.node(brick).store.chunks.drop(key);
  return brick;
}

type Step = (cluster: SimCluster) => Promise<unknown>;

const copyGrain: Step = async ({ disk, world }) => {
  const source = { uuid: disk.record.uuid, offsetBytes: 4 * grainBytes };
  return world.complete((await disk.open(1)).copyFrom(source, 20 * grainBytes, grainBytes));
};

/** All that can hear from a holder that it lacks the chunk of grain 4. */
const askers: Record<string, { prepare?: Step; ask: Step }> = {
  "a read": { ask: ({ disk }) => disk.verifyRange(4 * grainBytes, grainBytes) },
  "a small read": { ask: ({ disk }) => disk.verifyRange(4 * grainBytes + 512, 512) },
  "reading ahead": {
    ask: async ({ disk }) => {
      for (let at = 0; at < 4; at += 1) await disk.verifyRange(at * grainBytes, grainBytes);
    },
  },
  "a read of fragments": {
    prepare: (cluster) => protect(cluster, { dataFragments: 2 }),
    ask: ({ disk }) => disk.verifyRange(4 * grainBytes, grainBytes),
  },
  "a read of a snapshot": {
    prepare: (cluster) => cluster.snapshot("kept"),
    ask: ({ state, disk, nodes, world }) => {
      const choice = { snapshot: state.snapshots[0]!.id, volume: disk.record.uuid, older: "" };
      return world.complete(nodes.get(1)!.volumes.openSnapshot(choice)!.read([4]));
    },
  },
  "a copy by reference": { ask: copyGrain },
  "a copy that moves data": {
    prepare: (cluster) => protect(cluster, { dataFragments: 2 }),
    ask: copyGrain,
  },
  "the loss check": { ask: (cluster) => cluster.submit({ type: "beginLossCheck" }) },
  "a rewrite that fails": {
    ask: (cluster) => {
      const puts: number[] = [messageType.chunkPut, messageType.chunkPuts];
      cluster.world.network.filter = (_from, _to, { type }) => !puts.includes(type);
      return cluster.submit({
        type: "protectVolume",
        name: volumeName,
        dataFragments: 2,
        now: true,
      });
    },
  },
};

for (const [asker, { prepare, ask }] of Object.entries(askers)) {
  test(`a holder heals the copy that ${asker} has found missing`, async () => {
    const cluster = await begin();
    await prepare?.(cluster);
    await cluster.run(5000);
    const { gcEpoch } = cluster.state;
    const { heal } = cluster.node(dropCopy(cluster, 4));
    await ask(cluster);
    await cluster.until(() => heal.counters.healedChunks === 1, 15_000);
    assert.deepEqual(badCopies(cluster), []);
    assert.equal(cluster.state.gcEpoch, gcEpoch);
  });
}

test("a holder heals the copy that a flattening has found missing", async () => {
  const cluster = await begin();
  let name = volumeName;
  let key: Buffer = Buffer.alloc(0);
  for (let depth = 1; depth <= flattenFromCount; depth += 1) {
    if (depth === 2) key = chunkKey(await cluster.disk.expectIn(name).write(0, grainBytes));
    const as = `clone${depth}`;
    await cluster.snapshot(as, name);
    if (depth === flattenFromCount) {
      await cluster.run(5000);
      cluster.node(bricksWith(cluster, key)[0]!).store.chunks.drop(key);
    }
    await cluster.api("POST /v1/volumes/{name}/clone", { name, snapshot: as, as });
    name = as;
  }
  await cluster.until(() => cluster.sum(({ heal }) => heal.counters.healedChunks) === 1, 15_000);
  assert.equal(
    cluster.sum(({ gc }) => gc.counters.shortfalls),
    0,
  );
});

test("status is not OK while a copy that a read has missed cannot be healed", async () => {
  const cluster = await begin();
  await cluster.run(5000);
  const { store, heal } = cluster.node(dropCopy(cluster, 4));
  store.chunks.put = (_key, _data, _origin, done) => done({ ok: false, fault: { code: "busy" } });
  await cluster.disk.verifyRange(4 * grainBytes, grainBytes);
  await cluster.until(() => heal.queuedCount > 0, 1000);
  const { state, dataIsSafe } = await healthAt(cluster, 2);
  assert.ok(state !== "ok" && !dataIsSafe);
});

test("a chunk that has left the map is no damage, though a reader with an old record misses it", async () => {
  const cluster = await begin({ rewriteOptions: { compactAfterMs: 500 } });
  // The gateway is not told of the compaction, and one holder keeps the old chunks.
  const { calls, store } = cluster.node(1);
  const tell = calls.tell.bind(calls);
  calls.tell = (...given) => (given[1].type === messageType.mapForget ? undefined : tell(...given));
  for (const node of cluster.nodes.values())
    if (node.number !== 1) node.store.marks.release = () => 0;
  for (let at = 0; at < 16; at += 1) await cluster.disk.write(at * 4 * KiB, 4 * KiB);
  const { key } = extentsOf(cluster)[0]!;
  await cluster.poll(() => !store.chunks.has(key));
  await cluster.disk.verifyRange(0, grainBytes);
  await cluster.run(1000);
  assert.ok(cluster.node(1).volumes.stats.missingCopyReads > 0);
  assert.equal(
    cluster.sum(({ heal }) => heal.notedCount),
    0,
  );
});

test("the checks ask for no copies of a record that nothing reads any more", async () => {
  const cluster = await begin();
  const key = chunkKey(await cluster.disk.write(0, grainBytes));
  await cluster.snapshot("kept");
  await cluster.disk.write(0, grainBytes);
  for (const { store } of cluster.nodes.values()) store.chunks.drop(key);
  assert.equal(badCopies(cluster).length, 2);
  // No walk drops the record.
  for (const { workers } of cluster.nodes.values()) workers.stop();
  await cluster.api("POST /v1/snapshots/{name}/delete", { name: "kept" });
  assert.ok(extentsOf(cluster).some((extent) => extent.key.equals(key)));
  assert.deepEqual([badCopies(cluster), shortOfCopies(cluster)], [[], null]);
});

test("fragments count as complete on the only machine that there is", async () => {
  const cluster = await startForCodes({ bricks: 3, machines: ["m", "m", "m"] });
  await protect(cluster, { dataFragments: 2 });
  assert.equal(shortOfCopies(cluster), null);
  const { key, holders } = partsOf(extentsOf(cluster)[0]!)[0]!;
  cluster.node(holders[0]!).store.chunks.drop(key);
  assert.match(shortOfCopies(cluster)!, /needs 3 fragments of code 2\+1/);
});
