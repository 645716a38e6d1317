import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { grainsPerShardRun, shardOf } from "../../../brick/cluster/cluster-state.ts";
import { isTooOld } from "../../../brick/cluster/epochs.ts";
import { decodeMapGroup } from "../../../brick/map/messages/group-messages.ts";
import { proposeHints } from "../../../brick/map/replica/upkeep-changes.ts";
import { TimeShare } from "../../../brick/platform/time-share.ts";
import { Workers } from "../../../brick/platform/workers.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { gcOptionsDefault } from "../../../brick/upkeep/gc/gc-options.ts";
import { MarkWalk } from "../../../brick/upkeep/gc/mark-walk.ts";
import { MapWalk } from "../../../brick/upkeep/walk/map-walk.ts";
import { emptyClusterState } from "../../../control/state/cluster-machine.ts";
import { messageType } from "../../formats/message-table.ts";
import { MapScene } from "../../testing/map/map-scene.ts";
import { volumeName } from "../sim-cluster.ts";
import { ClusterScene, keyOf } from "./testing/cluster-scene.ts";

/** Chunks that garbage collection must keep. */

const gcEveryMs = 200;

/** Runs until every brick has finished its GC sweep for this epoch. */
async function swept(scene: ClusterScene, epoch: number): Promise<void> {
  const { nodes } = scene.cluster;
  await scene.until(() => [...nodes.values()].every(({ gc }) => gc.sweptEpoch >= epoch));
}

/** A counter that gives every volume a unique name and uuid. */
let volumesMade = 0;

/** Creates and destroys volumes, so that GC epochs advance while nothing is written. */
async function epochs(scene: ClusterScene, until: () => boolean): Promise<void> {
  for (let round = 1; !until(); round += 1) {
    assert.ok(round < 100, "no epoch ends");
    volumesMade += 1;
    const name = `short-lived-${volumesMade}`;
    await scene.cluster.addVolume(name, String(volumesMade).padStart(32, "0"));
    await scene.cluster.destroyVolume(name);
    await scene.run(gcEveryMs);
  }
}

test("a chunk is stored again if its map update is delayed by two GC epochs", async () => {
  const scene = await ClusterScene.begin({ gcEveryMs });
  const gateway = scene.otherThan(scene.shard().primary);
  await scene.write(gateway, 9, "first");
  scene.lose(gateway, messageType.mapWrite);
  const write = scene.ask(gateway, 1, "slow", grainBytes);
  await scene.run(50);
  const { gcEpoch } = scene.state;
  await epochs(scene, () => scene.state.gcEpoch > gcEpoch + 3);
  scene.lose(null);
  assert.equal(await scene.answerTo(write, 30_000), "good");
  assert.deepEqual(await scene.readEverywhere(1), new Set(["slow"]));
  assert.equal(scene.copiesOf(1).length, 2);
});

test("GC does not delete a garbage chunk that a new write deduplicates against", async () => {
  // Use long GC epochs, since bricks may sweep one epoch late. With short ones the retried map
  // update would be stale, and the gateway would store the chunk again, hiding a wrong sweep.
  const scene = await ClusterScene.begin({ gcEveryMs: 4000 });
  const gateway = scene.shard().primary;
  await scene.write(gateway, 1, "twice", grainBytes);
  const holders = scene.copiesOf(1);
  await scene.unmap(gateway, 1);
  // The garbage chunk becomes due for deletion when GC finishes marking, two epochs from now.
  const epoch = scene.state.gcEpoch + 2;
  await scene.until(() => scene.state.gcEpoch === epoch);
  scene.lose(gateway, messageType.mapWrite);
  const write = scene.ask(gateway, 2, "twice", grainBytes);
  const hits = () => holders.filter((brick) => scene.node(brick).store.counters.dedupHits > 0);
  await scene.until(() => hits().length === holders.length);
  assert.ok(scene.state.gc!.marked < epoch);
  await swept(scene, epoch);
  scene.lose(null);
  assert.equal(await scene.answerTo(write), "good");
  assert.ok(!isTooOld(epoch, scene.state.gcEpoch));
  assert.deepEqual(await scene.readEverywhere(2), new Set(["twice"]));
  assert.deepEqual(scene.copiesOf(2), holders);
});

test("GC keeps the chunks of map entries that are logged but not yet committed", async () => {
  const scene = await ClusterScene.begin({ bricks: 4, gcEveryMs });
  const { primary, members } = scene.shard();
  const backup = members.find((brick) => brick !== primary)!;
  // Find data whose chunk is placed only on bricks without a replica of the shard.
  const texts = Array.from({ length: 100 }, (_, at) => `pending ${at}`);
  const apart = (text: string) =>
    scene.holdersFor(text, grainBytes).every((brick) => !members.includes(brick));
  const text = texts.find(apart)!;
  await scene.write(primary, 9, "first");
  scene.lose(backup, messageType.mapReplica);
  const write = scene.ask(primary, 1, text, grainBytes);
  await scene.run(50);
  const { gcEpoch } = scene.state;
  await epochs(scene, () => scene.state.gcEpoch > gcEpoch + 3);
  scene.lose(null);
  assert.equal(await scene.answerTo(write), "good");
  assert.equal(scene.copiesOf(1).length, 2);
});

test("chunks of an unfinished cross-shard write are kept for any number of GC epochs", async () => {
  const scene = await ClusterScene.begin({ bricks: 4, shardCount: 2, gcEveryMs });
  // The first grain past a shard boundary.
  const grain = grainsPerShardRun;
  const second = shardOf(scene.state.volumes[volumeName]!, grain);
  const gateway = scene.otherThan(scene.shard(second).primary);
  await scene.write(gateway, 1, "first");
  const { network } = scene.cluster.world;
  network.filter = (from, _to, { type, reply, body }) => {
    if (from !== gateway || reply || type !== messageType.mapGroup) return true;
    return decodeMapGroup(Buffer.concat(body as Buffer[]))!.shard !== second;
  };
  const data = Buffer.alloc(2 * grainBytes);
  for (let at = 0; at < data.length; at += 1) data[at] = at % 251;
  const fromBytes = (grain - 1) * grainBytes;
  const results: boolean[] = [];
  const volume = scene.cluster.volumeAt(gateway)!;
  void volume.writeAtomic(fromBytes, [data]).then(({ ok }) => results.push(ok));
  await scene.run(100);
  const { gcEpoch } = scene.state;
  await epochs(scene, () => scene.state.gcEpoch > gcEpoch + 4);
  await swept(scene, gcEpoch + 3);
  assert.deepEqual(results, []);
  // For several GC epochs, only the first shard's pending write has referenced the chunks.
  const key = chunkKey(data.subarray(grainBytes));
  const having = () =>
    scene.cluster.bricks.filter((brick) => scene.node(brick).store.chunks.has(key));
  assert.equal(having().length, 2);
  network.filter = null;
  await scene.until(() => results.length > 0);
  assert.deepEqual(results, [true]);
  const after = scene.state.gcEpoch;
  await epochs(scene, () => scene.state.gcEpoch > after + 4);
  for (const brick of scene.cluster.bricks) {
    const read = await scene.cluster.world.complete(
      scene.cluster.volumeAt(brick)!.read(fromBytes, data.length),
    );
    assert.ok(read.ok && Buffer.concat(read.buffers).equals(data), `through brick ${brick}`);
  }
  assert.equal(having().length, 2);
});

test("an epoch in which a named brick restarts keeps a copy that no record names", async () => {
  const scene = await ClusterScene.begin({ bricks: 4, gcEveryMs });
  const { primary, members } = scene.shard();
  await scene.write(primary, 1, "stray", grainBytes);
  const holders = scene.copiesOf(1);
  const unnamed = holders.find((brick) => brick !== primary)!;
  const lacking = scene.otherThan(...holders, ...members);
  const writtenIn = scene.state.gcEpoch;
  await epochs(scene, () => scene.state.gcEpoch > writtenIn + 2);
  await scene.until(() => scene.state.gc.marked === scene.state.gcEpoch);
  const { map, gc } = scene.node(primary);
  const { branch } = scene.state.volumes[volumeName]!;
  const chunk = { generation: 0, grain: 1, key: keyOf("stray", grainBytes) };
  const wrong = holders.map((brick) => (brick === unnamed ? lacking : brick));
  const epoch = scene.state.gcEpoch + 1;
  const hints = [{ ...chunk, holders: wrong }];
  assert.ok(proposeHints(map.led()[0]!, { branch, hints }, epoch - 1));
  // The brick answers wrongly, and loses its marks before it can check them.
  const { walks } = gc.counters;
  scene.lose(primary, messageType.chunkMark);
  await epochs(scene, () => scene.state.gcEpoch === epoch);
  scene.lose(null);
  await scene.until(() => gc.counters.walks > walks);
  scene.kill(lacking);
  assert.equal(gc.counters.broadcasts, 0);
  await scene.start(lacking);
  await scene.until(() => scene.state.gc.marked >= epoch);
  assert.deepEqual([scene.state.gc.marked, gc.counters.walks], [epoch, walks + 2]);
  await scene.until(() => scene.node(unnamed).gc.sweptEpoch >= epoch);
  assert.ok(gc.counters.corrections > 0);
  assert.deepEqual(scene.copiesOf(1), holders);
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
