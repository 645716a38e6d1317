import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes } from "../../../brick/sizes.ts";
import { apply } from "../../../control/state/cluster-machine.ts";
import { holderOf } from "../../../control/state/mirrors/mirror-commands.ts";
import { messageType } from "../../formats/message-table.ts";
import { MirrorScene } from "./testing/mirror-scene.ts";

/** What it takes to keep the volumes of a mirror together. */

test("the secondary never has a copy without the write to another volume that it copied", async () => {
  const scene = await MirrorScene.begin("local-sync", {}, { bricks: 1, copies: 1 });
  const { bern, oslo, sites } = scene;
  await sites.run(5000);
  const [data, log] = [bern.node.volumes.open("data")!, bern.node.volumes.open("log")!];
  // The write lands, but its gateway does not hear of it for a while.
  const { network } = bern.cluster.world;
  network.filter = (_from, _to, { type, reply }) => {
    const isDropped = type === messageType.mapWrite && reply === true;
    if (isDropped) network.filter = null;
    return !isDropped;
  };
  void data.write(0, [Buffer.alloc(4096, 7)]);
  await scene.until(() => network.filter === null);
  const source = { uuid: scene.record(bern)!.members[0]!.uuid, offsetBytes: 0 };
  assert.ok((await sites.complete(log.copyFrom(source, 0, grainBytes))).ok);
  await scene.until(() => scene.report(bern)!.queuedBytes === 0);
  scene.dials.isCut = true;
  const snapshot = await scene.snapshot(oslo);
  assert.equal((await oslo.readSnapshot(snapshot, "log", [0]))[0], 7);
  assert.equal((await oslo.readSnapshot(snapshot, "data", [0]))[0], 7);
});

test("a mirror that moves to the brick of a new volume gets a new epoch", async () => {
  const scene = await MirrorScene.begin("async");
  const { bern } = scene;
  const uuid = await bern.createVolume("more");
  const before = scene.record(bern)!;
  const gone = bern.state.bricks[scene.servingBrick(bern)]!;
  const { number: brick, boot } = bern.state.bricks[(gone.number % 3) + 1]!;
  const state = {
    ...bern.state,
    bricks: { ...bern.state.bricks, [gone.number]: { ...gone, boot: gone.boot + 1 } },
    attachments: { ...bern.state.attachments, [uuid]: { brick, boot, epoch: 1 } },
  };
  const members = [...before.members, { id: uuid, uuid, isRemoteSync: false }];
  const command = { ...before, type: "setMirror", members, compareAll: false } as const;
  const after = apply(state, command).state;
  assert.equal(holderOf(after, after.mirrors[before.id]!)?.brick, brick);
  // Otherwise the secondary would take the new brick's sessions for late ones.
  assert.ok(after.mirrors[before.id]!.epoch > before.epoch);
});
