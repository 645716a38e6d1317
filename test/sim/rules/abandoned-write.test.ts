import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes } from "../../../brick/sizes.ts";
import { unconfirmedMsMax } from "../../../brick/volume/forward/forward-service.ts";
import { VolumeTask } from "../../../brick/volume/volume.ts";
import { messageType } from "../../formats/message-table.ts";
import { SimCluster } from "../sim-cluster.ts";

/** A host resets its connection to one portal, and writes the same sector through another one. */

async function begin() {
  const cluster = await SimCluster.start();
  const gateway = cluster.otherThan(cluster.raftLeader);
  await cluster.disk.writeText(gateway, 0, "first");
  const portal = cluster.otherThan(gateway, cluster.raftLeader);
  // Models a TCP reset that the portal has not processed yet, so nothing cancels the write.
  const connection = { isReset: false, isClosedByHost: () => connection.isReset };
  const writeOld = (through: number) => {
    const task = new VolumeTask(null, 0, connection);
    return cluster.volumeAt(through)!.write(0, [Buffer.alloc(512)], task);
  };
  return { cluster, gateway, portal, connection, writeOld };
}

const cancelled = { ok: false, fault: { code: "cancelled" } };

test("a write does not start once its host has reset the connection, at any portal", async () => {
  const { cluster, gateway, portal, connection, writeOld } = await begin();
  // After a recent write, the gateway skips asking the portal whether its host is still there.
  await cluster.disk.writeText(portal, 0, "new");
  connection.isReset = true;
  for (const through of [portal, gateway]) {
    assert.deepEqual(await cluster.world.complete(writeOld(through)), cancelled);
  }
  assert.equal(await cluster.disk.readText(gateway, 0), "new");
});

test("a forwarded write that arrives late does not overwrite a later one", async () => {
  const { cluster, gateway, portal, connection, writeOld } = await begin();
  await cluster.disk.writeText(portal, 0, "second");
  cluster.hold(portal, gateway);
  const old = writeOld(portal);
  await cluster.run(1);
  connection.isReset = true;
  await cluster.run(unconfirmedMsMax);
  await cluster.disk.writeText(gateway, 0, "new");
  cluster.heal();
  assert.deepEqual(await cluster.world.complete(old), cancelled);
  assert.equal(await cluster.disk.readText(gateway, 0), "new");
});

test("a forwarded write whose portal confirms it late still precedes later commands", async () => {
  const { cluster, gateway, portal, connection, writeOld } = await begin();
  const { network } = cluster.world;
  network.filter = (_from, _to, { type, reply }) => {
    if (type === messageType.volumeConfirm && !reply) cluster.hold(portal, gateway);
    return true;
  };
  const old = writeOld(portal);
  await cluster.run(50);
  connection.isReset = true;
  const later = cluster.disk.askWrite(gateway, 0, "new");
  await cluster.run(500);
  cluster.heal();
  assert.deepEqual(await cluster.world.complete(old), { ok: true });
  assert.equal(await cluster.answerTo(later), "good");
  assert.equal(await cluster.disk.readText(gateway, 0), "new");
});

test("a portal that fails to confirm a write delays other commands only for seconds", async () => {
  const { cluster, gateway, portal, writeOld } = await begin();
  cluster.lose(gateway, messageType.volumeConfirm);
  writeOld(portal);
  await cluster.run(50);
  assert.equal(await cluster.answerTo(cluster.disk.askRead(gateway, 0)), "first");
});

test("the gateway asks a busy portal to confirm only a few of its forwarded writes", async () => {
  const { cluster, portal } = await begin();
  let questions = 0;
  cluster.world.network.filter = (_from, _to, { type, reply }) => {
    if (type === messageType.volumeConfirm && !reply) questions += 1;
    return true;
  };
  const { clock } = cluster.world;
  const startMs = clock.nowMs;
  const volume = cluster.volumeAt(portal)!;
  for (let grain = 0; grain < 100; grain += 1) {
    await cluster.world.complete(volume.write(grain * grainBytes, [Buffer.alloc(512, 1)]));
  }
  assert.ok(questions <= 2 + (clock.nowMs - startMs) / unconfirmedMsMax, `${questions} questions`);
});
