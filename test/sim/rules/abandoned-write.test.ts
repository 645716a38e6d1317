import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes } from "../../../brick/sizes.ts";
import { unconfirmedMsMax } from "../../../brick/volume/forward/forward-service.ts";
import { VolumeTask } from "../../../brick/volume/volume.ts";
import { messageType } from "../../formats/message-table.ts";
import { ClusterScene } from "./testing/cluster-scene.ts";

/** A host resets its connection to one portal, and writes the same sector through another one. */

async function begin() {
  const scene = await ClusterScene.begin();
  const gateway = scene.otherThan(scene.raftLeader);
  await scene.write(gateway, 0, "first");
  const portal = scene.otherThan(gateway, scene.raftLeader);
  // Models a TCP reset that the portal has not processed yet, so nothing cancels the write.
  const connection = { isReset: false, isClosedByHost: () => connection.isReset };
  const writeOld = (through: number) => {
    const task = new VolumeTask(null, 0, connection);
    return scene.cluster.volumeAt(through)!.write(0, [Buffer.alloc(512)], task);
  };
  return { scene, gateway, portal, connection, writeOld };
}

const cancelled = { ok: false, fault: { code: "cancelled" } };

test("a write does not start once its host has reset the connection, at any portal", async () => {
  const { scene, gateway, portal, connection, writeOld } = await begin();
  // After a recent write, the gateway skips asking the portal whether its host is still there.
  await scene.write(portal, 0, "new");
  connection.isReset = true;
  for (const through of [portal, gateway]) {
    assert.deepEqual(await scene.cluster.world.complete(writeOld(through)), cancelled);
  }
  assert.equal(await scene.read(gateway, 0), "new");
});

test("a forwarded write that arrives late does not overwrite a later one", async () => {
  const { scene, gateway, portal, connection, writeOld } = await begin();
  await scene.write(portal, 0, "second");
  scene.hold(portal, gateway);
  const old = writeOld(portal);
  await scene.run(1);
  connection.isReset = true;
  await scene.run(unconfirmedMsMax);
  await scene.write(gateway, 0, "new");
  scene.heal();
  assert.deepEqual(await scene.cluster.world.complete(old), cancelled);
  assert.equal(await scene.read(gateway, 0), "new");
});

test("a forwarded write whose portal confirms it late still precedes later commands", async () => {
  const { scene, gateway, portal, connection, writeOld } = await begin();
  const { network } = scene.cluster.world;
  network.filter = (_from, _to, { type, reply }) => {
    if (type === messageType.volumeConfirm && !reply) scene.hold(portal, gateway);
    return true;
  };
  const old = writeOld(portal);
  await scene.run(50);
  connection.isReset = true;
  const later = scene.ask(gateway, 0, "new");
  await scene.run(500);
  scene.heal();
  assert.deepEqual(await scene.cluster.world.complete(old), { ok: true });
  assert.equal(await scene.answerTo(later), "good");
  assert.equal(await scene.read(gateway, 0), "new");
});

test("a portal that fails to confirm a write delays other commands only for seconds", async () => {
  const { scene, gateway, portal, writeOld } = await begin();
  scene.lose(gateway, messageType.volumeConfirm);
  writeOld(portal);
  await scene.run(50);
  assert.equal(await scene.answerTo(scene.askRead(gateway, 0)), "first");
});

test("the gateway asks a busy portal to confirm only a few of its forwarded writes", async () => {
  const { scene, portal } = await begin();
  let questions = 0;
  scene.cluster.world.network.filter = (_from, _to, { type, reply }) => {
    if (type === messageType.volumeConfirm && !reply) questions += 1;
    return true;
  };
  const { clock } = scene.cluster.world;
  const startMs = clock.nowMs;
  const volume = scene.cluster.volumeAt(portal)!;
  for (let grain = 0; grain < 100; grain += 1) {
    await scene.cluster.world.complete(volume.write(grain * grainBytes, [Buffer.alloc(512, 1)]));
  }
  assert.ok(questions <= 2 + (clock.nowMs - startMs) / unconfirmedMsMax, `${questions} questions`);
});
