import assert from "node:assert/strict";
import { test } from "node:test";
import { isOutOfSpace } from "../../../brick/cluster/space/brick-space.ts";
import { type BrickNumber, grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
import { MapScene } from "../../testing/map/map-scene.ts";
import { sized } from "../../tiers/run-size.ts";
import { shortOfCopies } from "../engine/copies.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";

/** Bricks whose file systems other programs have filled. */

const longMs = 40_000;
const writeEveryMs = sized({ gate: 100, release: 20 });
const smallBytes = 4096;

/** Fills the disk: files cannot grow or be created, and index batches fail. */
function fill(cluster: SimCluster, brick: BrickNumber): () => void {
  const { disk } = cluster.world.machine(brick);
  const { capacityBytes } = disk.dials;
  disk.dials.capacityBytes = disk.usedBytes();
  return () => {
    disk.dials.capacityBytes = capacityBytes;
  };
}

const isFull = (cluster: SimCluster, brick: BrickNumber) => cluster.state.bricks[brick]!.full;

/** Time for a brick to set aside the space that it needs to restart on a full disk. */
const startupReserveMs = 10_000;

/** Uses up all log space, including the reserve, with filler records of an unused shard. */
async function useUpReserve(scene: MapScene, brick: BrickNumber): Promise<void> {
  const { store } = scene.node(brick);
  while (!store.mapRecords.isWaitingForSpace) {
    store.mapRecords.append([Buffer.alloc(64 * KiB)], null, () => {}, {
      claim: "reserve",
      stream: 99,
    });
    await scene.run(20);
  }
}

/** Writes for a while; returns the answers other than GOOD. */
async function writeFor(cluster: SimCluster, portal: BrickNumber, ms: number, texts: string[]) {
  const { clock } = cluster.world;
  const untilMs = clock.nowMs + ms;
  const refused: (string | null)[] = [];
  for (let count = 0; clock.nowMs < untilMs; count += 1) {
    const grain = count % texts.length;
    const text = `${count} at ${Math.floor(clock.nowMs)}`;
    const lengthBytes = count % 2 === 0 ? grainBytes : smallBytes;
    const outcome = await cluster.answerTo(cluster.disk.askWrite(portal, grain, text, lengthBytes));
    if (outcome === "good") texts[grain] = text;
    else refused.push(outcome);
    await cluster.run(writeEveryMs);
  }
  return refused;
}

async function checkAll(cluster: SimCluster, portal: BrickNumber, texts: readonly string[]) {
  for (const [grain, text] of texts.entries())
    assert.equal(await cluster.disk.readText(portal, grain), text);
}

test("a brick keeps running on a full file system and accepts data once space is freed", async () => {
  const cluster = await SimCluster.start({ shardCount: 8 });
  const texts = Array.from({ length: 24 }, () => "");
  const portal = cluster.bricks[0]!;
  const victim = cluster.otherThan(portal);
  const boot = () => cluster.world.machine(victim).bootCount;
  assert.deepEqual(await writeFor(cluster, portal, 3_000, texts), []);
  const before = boot();
  const makeSpace = fill(cluster, victim);
  // Checkpoint before the brick has noticed that its disk is full.
  cluster.node(victim).store.checkpoint();
  // Commands wait while the shards move elsewhere; none is refused.
  assert.deepEqual(await writeFor(cluster, portal, longMs, texts), []);
  assert.ok(isFull(cluster, victim));
  assert.ok(cluster.state.shards.every(({ members }) => !members.includes(victim)));
  const node = cluster.node(victim);
  assert.ok(node.control.leaseValid(node.platform.clock.nowMs()));
  assert.ok(node.store.postponesCheckpoints);
  // The full brick keeps serving reads.
  await checkAll(cluster, victim, texts);
  makeSpace();
  await cluster.until(() => !isFull(cluster, victim) && !node.store.postponesCheckpoints);
  assert.deepEqual(await writeFor(cluster, portal, 3_000, texts), []);
  await cluster.until(() => cluster.state.shards.some(({ members }) => members.includes(victim)));
  assert.equal(boot(), before);
  assert.equal(cluster.copiedBytes, 0);
  cluster.crash(...cluster.bricks);
  await cluster.boot(...cluster.bricks);
  await cluster.settled();
  await checkAll(cluster, portal, texts);
});

test("a full file system on one of three bricks does not stop a three-copy volume", async () => {
  const cluster = await SimCluster.start({ shardCount: 8 });
  const triple = { name: "triple", uuid: "33".repeat(16), sizeBytes: 64 * MiB, copies: 3 };
  await cluster.submit({ type: "createVolume", ...triple, degradedWrites: true });
  await cluster.settled();
  const texts = Array.from({ length: 24 }, () => "");
  const portal = cluster.bricks[0]!;
  const victim = cluster.otherThan(portal);
  const makeSpace = fill(cluster, victim);
  assert.deepEqual(await writeFor(cluster, portal, longMs, texts), []);
  assert.ok(isFull(cluster, victim));
  for (const bytes of [smallBytes, grainBytes]) {
    const written = cluster.volumeAt(portal, triple.name)!.write(bytes, [Buffer.alloc(bytes, 3)]);
    assert.deepEqual(await cluster.world.complete(written), { ok: true });
  }
  makeSpace();
  await cluster.until(() => !isFull(cluster, victim));
  await cluster.poll(() => cluster.isWhole() && shortOfCopies(cluster) === null, 600_000);
  await checkAll(cluster, victim, texts);
});

test("with one file system full and another brick down, writes do not fail as no_space", async () => {
  const cluster = await SimCluster.start({ copies: 3 });
  const texts = ["", ""];
  assert.deepEqual(await writeFor(cluster, 1, 500, texts), []);
  fill(cluster, 2);
  await cluster.until(() => isFull(cluster, 2));
  cluster.crash(3);
  // Bricks try to free space for a minute before they give up.
  await cluster.run(70_000);
  assert.equal(
    await cluster.answerTo(cluster.disk.askWrite(1, 2, "new"), 60_000),
    "fault: unavailable",
  );
  await cluster.boot(3);
  assert.deepEqual(await writeFor(cluster, 1, 500, texts), []);
  await checkAll(cluster, 1, texts);
});

test("when all file systems are full, writes are refused and reads continue", async () => {
  const cluster = await SimCluster.start();
  const texts = Array.from({ length: 8 }, () => "");
  const portal = cluster.bricks[0]!;
  const boots = () => cluster.bricks.map((brick) => cluster.world.machine(brick).bootCount);
  assert.deepEqual(await writeFor(cluster, portal, 2_000, texts), []);
  const before = boots();
  const makeSpace = cluster.bricks.map((brick) => fill(cluster, brick));
  await cluster.until(() => cluster.bricks.every((brick) => isFull(cluster, brick)));
  const refused = await writeFor(cluster, portal, longMs, texts);
  assert.ok(refused.length > 20);
  assert.deepEqual(new Set(refused), new Set(["fault: no_space"]));
  await checkAll(cluster, portal, texts);
  for (const make of makeSpace) make();
  await cluster.until(() => cluster.bricks.every((brick) => !isFull(cluster, brick)));
  assert.deepEqual(await writeFor(cluster, portal, 2_000, texts), []);
  assert.deepEqual(boots(), before);
  await checkAll(cluster, portal, texts);
});

test("a gateway sends no write to a shard whose replicas are out of space", async () => {
  const cluster = await SimCluster.start({ copies: 1 });
  const texts = Array.from({ length: 8 }, () => "");
  const [portal, ...others] = cluster.bricks;
  assert.deepEqual(await writeFor(cluster, portal!, 2_000, texts), []);
  // The gateway's brick can still store the chunks, so only the map lacks space.
  const makeSpace = others.map((brick) => fill(cluster, brick));
  await cluster.until(() => others.every((brick) => isOutOfSpace(cluster.state.bricks[brick])));
  await cluster.run(1_000);
  let sent = 0;
  cluster.world.network.filter = (_from, _to, { type }) => {
    if (type === messageType.mapWrite) sent += 1;
    return true;
  };
  const waiting = cluster.disk.askWrite(portal!, 0, "waits for space");
  assert.equal(await cluster.answerTo(waiting, 10_000), null);
  assert.equal(sent, 0, "the shard would use up its reserve by logging each refusal");
  for (const make of makeSpace) make();
  assert.equal(await cluster.answerTo(waiting, longMs), "good");
});

test("when all file systems are full, a volume with a snapshot can still be trimmed", async () => {
  const cluster = await SimCluster.start();
  const { bricks } = cluster;
  await cluster.disk.writeText(1, 0, "old", grainBytes);
  await cluster
    .at(1)
    .api("POST /v1/snapshots", { id: "5a".repeat(16), name: "kept", volumes: [volumeName] });
  for (const brick of bricks) fill(cluster, brick);
  await cluster.until(() => bricks.every((brick) => isFull(cluster, brick)));
  assert.equal(await cluster.answerTo(cluster.disk.askUnmap(1, 0)), "good");
  assert.equal(await cluster.disk.readText(1, 0), "");
});

test("a brick can restart repeatedly on a full file system without losing data", async () => {
  const cluster = await SimCluster.start({ shardCount: 8 });
  const texts = Array.from({ length: 8 }, () => "");
  const portal = cluster.bricks[0]!;
  const victim = cluster.otherThan(portal);
  assert.deepEqual(await writeFor(cluster, portal, startupReserveMs, texts), []);
  const makeSpace = fill(cluster, victim);
  await cluster.until(() => isFull(cluster, victim));
  for (let start = 0; start < 3; start += 1) {
    assert.deepEqual(await writeFor(cluster, portal, 1_000, texts), []);
    cluster.crash(victim);
    // Other programs take the space that the process has freed.
    fill(cluster, victim);
    // Cut the power at several points during start-up.
    for (const cutMs of [3, 10, 30]) {
      cluster.start(victim);
      await cluster.run(cutMs);
      cluster.crash(victim);
    }
    await cluster.boot(victim);
    const { store, control, platform } = cluster.node(victim);
    assert.ok(store.isFileSystemFull);
    await cluster.until(() => control.leaseValid(platform.clock.nowMs()));
    await checkAll(cluster, victim, texts);
    await cluster.run(3_000);
  }
  makeSpace();
  await cluster.until(() => !isFull(cluster, victim));
  await cluster.until(() => cluster.state.shards.some(({ members }) => members.includes(victim)));
  assert.deepEqual(await writeFor(cluster, portal, 3_000, texts), []);
  assert.equal(cluster.copiedBytes, 0);
  await cluster.settled();
  await checkAll(cluster, portal, texts);
});

test("a replica with a full log can still join a recovery and become primary", async () => {
  const scene = await MapScene.begin();
  await scene.put(7, "old");
  const { disk } = scene.world.machine(2);
  const { capacityBytes } = disk.dials;
  disk.dials.capacityBytes = disk.usedBytes();
  const { store } = scene.node(2);
  const posts: { grain: number; post: ReturnType<MapScene["post"]> }[] = [];
  for (let grain = 10; !store.mapRecords.isWaitingForSpace; grain += 1) {
    posts.push({ grain, post: scene.post(grain, `of grain ${grain}`) });
    await scene.run(20);
  }
  // Attempt a checkpoint, for which the index has no space either.
  store.checkpoint();
  await scene.run(100);
  assert.equal(store.postponesCheckpoints, true);
  scene.post(7, "nobody was told of it");
  await scene.run(1_000);
  scene.crash(1);
  await scene.recover([2], false);
  const acknowledged = posts.filter(({ post }) => post.statuses.includes("ok"));
  assert.ok(acknowledged.length > 100);
  const check = async () => {
    for (const { grain } of acknowledged) assert.equal(await scene.at(grain), `of grain ${grain}`);
    assert.equal(await scene.at(7), "old");
  };
  await check();
  const promised = scene.shard.view;
  disk.dials.capacityBytes = capacityBytes;
  await scene.restart(2);
  assert.ok(scene.replica(2).metadata.promised >= promised);
  assert.equal(await scene.mayRecover([2]), true);
  await scene.recover([2], false);
  await check();
});

test("a replica that was too full to record a view change cannot truncate a peer's log", async () => {
  const scene = await MapScene.begin([1, 3]);
  await scene.put(7, "old");
  await scene.put(8, "acknowledged");
  // Only the primary's memory recorded that the last write had committed.
  scene.crash(3);
  await scene.restart(1);
  const { disk } = scene.world.machine(2);
  const { capacityBytes } = disk.dials;
  disk.dials.capacityBytes = disk.usedBytes();
  await useUpReserve(scene, 2);
  const whole = scene.shard;
  scene.slowDisk(1, 10_000);
  scene.view({ primary: 1, members: [1], candidates: [2], chain: [whole] });
  await scene.world.runUntil(() => scene.replica(2).metadata.accepted === scene.shard.view);
  assert.ok(scene.replica(2).acceptedDurable < scene.shard.view);
  assert.ok(scene.replica(1).acceptedDurable < scene.shard.view);
  scene.crash(1);
  scene.slowDisk(1, 1);
  await scene.start(1);
  await scene.recover([2, 1], false);
  disk.dials.capacityBytes = capacityBytes;
  assert.equal(await scene.at(8), "acknowledged");
  assert.equal(await scene.at(7), "old");
});

test("a recovery merges the replicas' logs on a brick that has space for the result", async () => {
  const scene = await MapScene.begin([2, 1]);
  await scene.put(7, "old");
  scene.hold(2, 1);
  scene.post(8, "on one brick");
  await scene.run();
  // Brick 1 has no space for the merged log, though its own log is as long as any.
  const { disk } = scene.world.machine(1);
  disk.dials.capacityBytes = disk.usedBytes();
  scene.node(1).store.checkpoint();
  await scene.run(100);
  assert.ok(scene.node(1).store.postponesCheckpoints);
  await scene.restart(2);
  scene.heal();
  assert.equal(await scene.recover([1, 2], false), 2);
  assert.equal(await scene.at(8), "on one brick");
  assert.equal(await scene.at(7), "old");
});
