import assert from "node:assert/strict";
import { test } from "node:test";
import { sessionMessage } from "../../../brick/mirror/mirror-session.ts";
import { grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { VolumeTask } from "../../../brick/volume/volume.ts";
import { messageType } from "../../formats/message-table.ts";
import { logSector, MirrorScene, shardEndSector, small } from "./testing/mirror-scene.ts";

/** The stream of the hosts' writes: its order, its sessions and its bookmarks. */

/** Cuts the secondary's power before its nth change of a disk, and checks what is left. */
async function cutSecondaryAt(scene: MirrorScene, step: number): Promise<void> {
  const { oslo } = scene;
  const { world } = oslo.cluster;
  let left = step;
  world.onChange = () => {
    left -= 1;
    if (left === 0) oslo.crash();
  };
  await scene.until(() => left <= 0);
  scene.dials.isCut = true;
  await oslo.restart();
  await scene.checkSnapshot();
  scene.dials.isCut = false;
  await scene.untilInSync();
}

test("a power cut of the secondary never leaves a write without one that it depends on", async () => {
  const scene = await MirrorScene.begin("local-sync", {}, small);
  for (let step = 1; step <= 6; step += 1) {
    // They arrive together, and the large write takes more steps than the small one.
    const records = scene.holdBack(scene.bern, () => true);
    await scene.good("write", 0, 128);
    await scene.good("write", logSector, 1);
    await scene.sites.run(1);
    records.release();
    await cutSecondaryAt(scene, step);
  }
});

test("a power cut of the secondary leaves an atomic write whole or absent", async () => {
  const scene = await MirrorScene.begin("local-sync", {}, small);
  for (let step = 1; step <= 6; step += 1) {
    await scene.good("atomic", shardEndSector - 128, 129);
    await cutSecondaryAt(scene, step);
  }
});

test("a write that fails halfway leaves the same at both sites", async () => {
  const scene = await MirrorScene.begin("local-sync");
  await scene.serveApartFromShards();
  const { bern, oslo, sites } = scene;
  const [task, data] = [new VolumeTask(), Buffer.alloc(3 * MiB, 1)];
  const written = bern.cluster.volumeAt(scene.servingBrick(bern), "data")!.write(0, [data], task);
  // Only one piece reaches its shard, and the host aborts the write before the reply is there.
  const { network } = bern.cluster.world;
  let [sentCount, isCommitted] = [0, false];
  network.filter = (_from, _to, { type, reply }) => {
    if (type !== messageType.mapGroup) return true;
    if (reply) isCommitted = true;
    else sentCount += 1;
    return reply === true || sentCount === 1;
  };
  await scene.until(() => isCommitted, 1000);
  task.cancel();
  assert.deepEqual(await sites.complete(written), { ok: false, fault: { code: "cancelled" } });
  await scene.untilInSync();
  const grains = Array.from({ length: data.length / grainBytes }, (_, grain) => grain);
  const theirs = await oslo.readSnapshot(await scene.snapshot(oslo), "data", grains);
  const ours = await bern.read("data", 0, data.length);
  assert.ok(ours.includes(1) && ours.includes(0), "a part of the write has landed");
  assert.ok(ours.equals(theirs));
});

test("a write that waits in the queue survives the release of the host's memory", async () => {
  const scene = await MirrorScene.begin("local-sync", { bytesPerSecondMax: 256 * KiB }, small);
  for (const first of [0, 128, 256, 384]) await scene.good("write", first, 128);
  assert.ok(scene.report(scene.bern)!.queuedBytes > 128 * KiB);
  await scene.checkEqual();
});

test("a bookmark does not pass a write that the secondary has not acknowledged", async () => {
  const scene = await MirrorScene.begin("local-sync", {}, small);
  const records = scene.holdBack(scene.bern, () => true);
  await scene.good("write", 0);
  await scene.sites.run(12_000);
  records.drop();
  scene.resetConnections();
  await scene.checkEqual();
});

test("a bookmark does not pass a write that has landed unknown to its gateway", async () => {
  const scene = await MirrorScene.begin("local-sync");
  await scene.serveApartFromShards();
  const { bern } = scene;
  const { network } = bern.cluster.world;
  await scene.good("write", logSector);
  await scene.good("write", 128);
  network.filter = (_from, _to, { type, reply }) => type !== messageType.mapWrite || !reply;
  const write = scene.issue("write", 0);
  await scene.sites.run(12_000);
  assert.equal(write.outcome, null);
  bern.crash();
  network.filter = null;
  await bern.restart();
  await scene.checkEqual();
});

test("writes of an old session do not land after those of the next one", async () => {
  const scene = await MirrorScene.begin("local-sync", {}, small);
  scene.oslo.cluster.world.machine(1).disk.dials.slowness = 50;
  for (let at = 0; at < 90; at += 1) await scene.good("write", 8 * at);
  await scene.sites.run(10);
  scene.resetConnections();
  await scene.fill();
  await scene.sites.run(15_000);
  await scene.checkEqual();
});

/** Collects the greetings that begin sessions. */
function watchGreetings(scene: MirrorScene): Buffer[] {
  const greetings: Buffer[] = [];
  scene.sites.link.tamper = (_from, message) => {
    if (message.type === sessionMessage.greeting) greetings.push(message.body);
    return [message];
  };
  return greetings;
}

test("a greeting that comes late does not displace a newer session", async () => {
  const scene = await MirrorScene.begin("local-sync", {}, small);
  const { bern, oslo, sites } = scene;
  const greetings = watchGreetings(scene);
  for (const _ of [1, 2]) {
    scene.resetConnections();
    await scene.untilInSync();
  }
  const { session, site } = scene.record(oslo)!;
  const { connection } = await sites.complete(bern.node.sites.connect(site));
  connection.send(sessionMessage.greeting, [greetings[0]!]);
  await sites.run(1000);
  assert.deepEqual(scene.record(oslo)!.session, session);
  assert.ok(scene.record(oslo)!.isConsistent && scene.report(oslo)!.isConnected);
});

test("each session has a key of its own for its UDP packets, also after a restart", async () => {
  const scene = await MirrorScene.begin("network-sync", {}, small);
  const greetings = watchGreetings(scene);
  for (const restarts of [false, false, true]) {
    if (restarts) scene.bern.crash();
    scene.resetConnections();
    await scene.bern.restart();
    await scene.untilInSync();
  }
  const keys = greetings.map((body) => JSON.parse(body.toString()).fec.key);
  assert.ok(keys.length >= 3);
  assert.equal(new Set(keys).size, keys.length);
});
