import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { grainsPerShardRun, shardOf } from "../../../brick/cluster/cluster-state.ts";
import { isTooOld } from "../../../brick/cluster/epochs.ts";
import { repairPlacement } from "../../../brick/cluster/placement/placement.ts";
import { decodeMapGroup } from "../../../brick/map/messages/group-messages.ts";
import { proposeHints } from "../../../brick/map/replica/upkeep-changes.ts";
import { TimeShare } from "../../../brick/platform/time-share.ts";
import { Workers } from "../../../brick/platform/workers.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { gcOptionsDefault } from "../../../brick/upkeep/gc/gc-options.ts";
import { MarkWalk } from "../../../brick/upkeep/gc/mark-walk.ts";
import { recordOfHint } from "../../../brick/upkeep/walk/fitting-hints.ts";
import { MapWalk } from "../../../brick/upkeep/walk/map-walk.ts";
import { emptyClusterState } from "../../../control/state/cluster-machine.ts";
import { messageType } from "../../formats/message-table.ts";
import { MapScene } from "../../testing/map/map-scene.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { bricksWith, collectUntil, copiesOf, keyOf } from "../testing/replication.ts";

/** Chunks that garbage collection must keep. */

const gcEveryMs = 200;

/** Runs until every brick has finished its GC sweep for this epoch. */
async function swept(cluster: SimCluster, epoch: number): Promise<void> {
  const { nodes } = cluster;
  await cluster.until(() => [...nodes.values()].every(({ gc }) => gc.sweptEpoch >= epoch));
}

test("a chunk is stored again if its map update is delayed by two GC epochs", async () => {
  const cluster = await SimCluster.start({ gcEveryMs, shardCount: 1 });
  const gateway = cluster.otherThan(cluster.shard().primary);
  await cluster.disk.writeText(gateway, 9, "first");
  cluster.lose(gateway, messageType.mapWrite);
  const write = cluster.disk.askWrite(gateway, 1, "slow", grainBytes);
  await cluster.run(50);
  const { gcEpoch } = cluster.state;
  await collectUntil(cluster, () => cluster.state.gcEpoch > gcEpoch + 3);
  cluster.lose(null);
  assert.equal(await cluster.answerTo(write, 30_000), "good");
  assert.deepEqual(await cluster.disk.readEverywhere(1), new Set(["slow"]));
  assert.equal(copiesOf(cluster, 1).length, 2);
});

test("GC does not delete a garbage chunk that a new write deduplicates against", async () => {
  // Use long GC epochs, since bricks may sweep one epoch late. With short ones the retried map
  // update would be stale, and the gateway would store the chunk again, hiding a wrong sweep.
  const cluster = await SimCluster.start({ gcEveryMs: 4000, shardCount: 1 });
  const gateway = cluster.shard().primary;
  // Two writes make the chunk shared, so that it is left to the sweep.
  for (const _ of [1, 2]) await cluster.disk.writeText(gateway, 1, "twice", grainBytes);
  const holders = copiesOf(cluster, 1);
  await cluster.disk.unmapText(gateway, 1);
  // The garbage chunk becomes due for deletion when GC finishes marking, two epochs from now.
  const epoch = cluster.state.gcEpoch + 2;
  await cluster.until(() => cluster.state.gcEpoch === epoch);
  cluster.lose(gateway, messageType.mapWrite);
  const write = cluster.disk.askWrite(gateway, 2, "twice", grainBytes);
  const hits = () => holders.filter((brick) => cluster.node(brick).store.counters.dedupHits > 1);
  await cluster.until(() => hits().length === holders.length);
  assert.ok(cluster.state.gc!.marked < epoch);
  await swept(cluster, epoch);
  cluster.lose(null);
  assert.equal(await cluster.answerTo(write), "good");
  assert.ok(!isTooOld(epoch, cluster.state.gcEpoch));
  assert.deepEqual(await cluster.disk.readEverywhere(2), new Set(["twice"]));
  assert.deepEqual(copiesOf(cluster, 2), holders);
});

test("GC keeps the chunks of map entries that are logged but not yet committed", async () => {
  const cluster = await SimCluster.start({ bricks: 4, gcEveryMs, shardCount: 1 });
  const { primary, members } = cluster.shard();
  const backup = members.find((brick) => brick !== primary)!;
  // Find data whose chunk is placed only on bricks without a replica of the shard.
  const texts = Array.from({ length: 100 }, (_, at) => `pending ${at}`);
  const apart = (text: string) =>
    repairPlacement(cluster.state, { copies: 2 })
      .order(keyOf(text, grainBytes))
      .slice(0, 2)
      .every((brick) => !members.includes(brick));
  const text = texts.find(apart)!;
  await cluster.disk.writeText(primary, 9, "first");
  cluster.lose(backup, messageType.mapReplica);
  const write = cluster.disk.askWrite(primary, 1, text, grainBytes);
  await cluster.run(50);
  const { gcEpoch } = cluster.state;
  await collectUntil(cluster, () => cluster.state.gcEpoch > gcEpoch + 3);
  cluster.lose(null);
  assert.equal(await cluster.answerTo(write), "good");
  assert.equal(copiesOf(cluster, 1).length, 2);
});

test("chunks of an unfinished cross-shard write are kept for any number of GC epochs", async () => {
  const cluster = await SimCluster.start({ bricks: 4, shardCount: 2, gcEveryMs });
  // The first grain past a shard boundary.
  const grain = grainsPerShardRun;
  const second = shardOf(cluster.state.volumes[volumeName]!, grain);
  const gateway = cluster.otherThan(cluster.shard(second).primary);
  await cluster.disk.writeText(gateway, 1, "first");
  const { network } = cluster.world;
  network.filter = (from, _to, { type, reply, body }) => {
    if (from !== gateway || reply || type !== messageType.mapGroup) return true;
    return decodeMapGroup(Buffer.concat(body as Buffer[]))!.shard !== second;
  };
  const data = Buffer.alloc(2 * grainBytes);
  for (let at = 0; at < data.length; at += 1) data[at] = at % 251;
  const fromBytes = (grain - 1) * grainBytes;
  const results: boolean[] = [];
  const volume = cluster.volumeAt(gateway)!;
  void volume.writeAtomic(fromBytes, [data]).then(({ ok }) => results.push(ok));
  await cluster.run(100);
  const { gcEpoch } = cluster.state;
  await collectUntil(cluster, () => cluster.state.gcEpoch > gcEpoch + 4);
  await swept(cluster, gcEpoch + 3);
  assert.deepEqual(results, []);
  // For several GC epochs, only the first shard's pending write has referenced the chunks.
  const key = chunkKey(data.subarray(grainBytes));
  const having = () => bricksWith(cluster, key);
  assert.equal(having().length, 2);
  network.filter = null;
  await cluster.until(() => results.length > 0);
  assert.deepEqual(results, [true]);
  const after = cluster.state.gcEpoch;
  await collectUntil(cluster, () => cluster.state.gcEpoch > after + 4);
  for (const brick of cluster.bricks) {
    const read = await cluster.world.complete(
      cluster.volumeAt(brick)!.read(fromBytes, data.length),
    );
    assert.ok(read.ok && Buffer.concat(read.buffers).equals(data), `through brick ${brick}`);
  }
  assert.equal(having().length, 2);
});

test("an epoch in which a named brick restarts keeps a copy that no record names", async () => {
  const cluster = await SimCluster.start({ bricks: 4, gcEveryMs, shardCount: 1 });
  const { primary, members } = cluster.shard();
  await cluster.disk.writeText(primary, 1, "stray", grainBytes);
  const holders = copiesOf(cluster, 1);
  const unnamed = holders.find((brick) => brick !== primary)!;
  const lacking = cluster.otherThan(...holders, ...members);
  const writtenIn = cluster.state.gcEpoch;
  await collectUntil(cluster, () => cluster.state.gcEpoch > writtenIn + 2);
  await cluster.until(() => cluster.state.gc.marked === cluster.state.gcEpoch);
  const { map, gc } = cluster.node(primary);
  const { branch } = cluster.state.volumes[volumeName]!;
  const chunk = { generation: 0, grain: 1, key: keyOf("stray", grainBytes) };
  const wrong = holders.map((brick) => (brick === unnamed ? lacking : brick));
  const epoch = cluster.state.gcEpoch + 1;
  const { owner } = recordOfHint(map.led()[0]!, branch, chunk)!.extents[0]!;
  const hints = [{ ...chunk, owner, holders: wrong }];
  assert.ok(proposeHints(map.led()[0]!, { branch, hints }, epoch - 1));
  // The brick answers wrongly, and loses its marks before it can check them.
  const { walks } = gc.counters;
  cluster.lose(primary, messageType.chunkMark);
  await collectUntil(cluster, () => cluster.state.gcEpoch === epoch);
  cluster.lose(null);
  await cluster.until(() => gc.counters.walks > walks);
  cluster.kill(lacking);
  assert.equal(gc.counters.broadcasts, 0);
  await cluster.boot(lacking);
  await cluster.until(() => cluster.state.gc.marked >= epoch);
  assert.deepEqual([cluster.state.gc.marked, gc.counters.walks], [epoch, walks + 2]);
  await cluster.until(() => cluster.node(unnamed).gc.sweptEpoch >= epoch);
  assert.ok(gc.counters.corrections > 0);
  assert.deepEqual(copiesOf(cluster, 1), holders);
});

/** Marks the three records of a shard on brick 1, one every 400 ms. */
async function slowMarks() {
  const scene = await MapScene.begin();
  for (const grain of [1, 2, 3]) await scene.put(grain, `marked ${grain}`);
  const { platform, calls, store, map } = scene.node(1);
  const { clock } = platform;
  const state = { gcEpoch: 1, gc: { marked: 0, begunMs: 0, steady: {} }, bricks: {}, volumes: {} };
  const share = new TimeShare({ clock, share: () => 1, servedCount: () => 0 });
  share.book = () => 400;
  const walk = new MapWalk({ clock, workers: new Workers(platform), share, led: () => map.led() });
  // The state has no bricks, so every chunk that is marked is also reported as missing.
  const marked: Buffer[] = [];
  const marks = new MarkWalk({
    ...{ platform, calls, store, share, walk },
    self: 1,
    options: { ...gcOptionsDefault, markPageRecords: 1 },
    suspect: (key) => marked.push(key),
    nudge: () => {},
    untilDone: (running) => running,
    urgency: () => 0,
    state: () => ({ ...emptyClusterState, ...state }),
    isClosed: () => false,
  });
  const isMarked = () => marks.markedIn(scene.replica(1)) === 2;
  return { scene, walk, marks, isMarked, state, marked };
}

test("a second pass covers the doubted bricks' records, and all under a new primary", async () => {
  const cases = [
    { doubted: [1], primaries: [], expected: 3 },
    { doubted: [9], primaries: [], expected: 0 },
    { doubted: [9], primaries: [2, 1], expected: 3 },
  ];
  for (const { doubted, primaries, expected } of cases) {
    const { scene, marks, isMarked, state, marked } = await slowMarks();
    await scene.world.runUntil(isMarked);
    assert.equal(marked.splice(0).length, 3);
    Object.assign(state.gc, { isChecking: true });
    for (const primary of primaries) {
      scene.view({ primary, members: [1, 2] });
      await scene.run(50);
    }
    await scene.run(1000);
    Object.assign(state.gc, { isChecking: undefined, doubted });
    await scene.world.runUntil(() => marks.markedIn(scene.replica(1)) === 3);
    assert.equal(marked.length, expected);
  }
});

test("GC marking of a shard starts over when another brick has led it meanwhile", async () => {
  const { scene, walk, marks, isMarked } = await slowMarks();
  const leadElsewhere = async () => {
    scene.view({ primary: 2, members: [1, 2] });
    await scene.run(50);
    scene.view({ primary: 1, members: [1, 2] });
    await scene.run(50);
  };
  await scene.world.runUntil(() => walk.recordCount === 2);
  await leadElsewhere();
  await scene.world.runUntil(isMarked);
  assert.deepEqual([marks.counters.walks, walk.recordCount], [1, 2 + 3]);
  await leadElsewhere();
  assert.ok(!isMarked());
  await scene.world.runUntil(isMarked);
  assert.equal(marks.counters.walks, 2);
});

test("GC marking continues in a new view with the same primary, once that is confirmed", async () => {
  const { scene, walk, isMarked } = await slowMarks();
  await scene.world.runUntil(() => walk.recordCount === 2);
  scene.view({ primary: 1, members: [1, 2] });
  await scene.world.runUntil(isMarked);
  scene.view({ primary: 1, members: [1, 2] });
  assert.ok(!isMarked());
  await scene.run();
  assert.ok(isMarked());
  assert.equal(walk.recordCount, 3);
});
