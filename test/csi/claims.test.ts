import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { capability } from "../../tools/csi/testing/csi-client-io.ts";
import { type Controller, CsiCluster, fromSnapshot } from "./csi-cluster-io.ts";
import { ScriptedNode } from "./scripted-node.ts";

/** What claims survive, with real bricks and a real controller. */

const cluster = new CsiCluster();
const nodeA = new ScriptedNode("node-a");
let csi: Controller;

before(async () => {
  await cluster.start();
  csi = cluster.addController();
});
after(() => cluster.dispose());

const write = (id: string, text: string) => nodeA.using(csi, id, (disk) => disk.write(text));
const read = (id: string) => nodeA.using(csi, id, (disk) => disk.read());

test("a reinstalled node gets its volume, and its older key is fenced", async () => {
  for (const mode of ["SINGLE_NODE_WRITER", "MULTI_NODE_MULTI_WRITER"] as const) {
    const [id, use] = [await csi.create(`reinstalled-${mode}`), capability("block", mode)];
    const session = (await nodeA.logIn(id, await nodeA.publish(csi, id, use)))!;
    const reinstalled = new ScriptedNode("node-a");
    await reinstalled.publish(csi, id, use);
    assert.notEqual(await session.write("late"), "good");
    const { status } = await csi.calls.ControllerGetVolume({ volumeId: id });
    assert.deepEqual(status!.publishedNodeIds, [reinstalled.id]);
    await session.logOut();
  }
});

test("a deleted volume's snapshots stay listed and usable, also if it was encrypted", async () => {
  const volumeId = await csi.create("mortal", { parameters: { encrypt: "true" } });
  await write(volumeId, "kept");
  const snapshotId = await csi.snapshot("immortal", volumeId);
  await csi.calls.DeleteVolume({ volumeId });
  assert.equal(await read(await csi.create("early", fromSnapshot(snapshotId))), "kept");
  await cluster.bricks.endisk("volume", "destroy", volumeId);
  const { entries } = await csi.calls.ListSnapshots({ sourceVolumeId: volumeId });
  assert.partialDeepStrictEqual(entries, [{ snapshot: { snapshotId, readyToUse: true } }]);
  assert.equal(await csi.snapshot("immortal", volumeId), snapshotId);
  const restored = await csi.create("mortal", fromSnapshot(snapshotId));
  await csi.calls.DeleteSnapshot({ snapshotId });
  assert.equal(await read(restored), "kept");
});
