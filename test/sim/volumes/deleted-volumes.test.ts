import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { MiB } from "../../../brick/sizes.ts";
import { hostsReturnMs } from "../../../control/node/volume-users.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { RepairScene } from "../testing/repair-scene.ts";
import { apiAt } from "../testing/sim-api.ts";

/** Deleted volumes keep their data, but never take space that a live volume's write needs. */

const dayMs = 24 * 3_600_000;
const gcEveryMs = 500;

async function remove(scene: RepairScene): Promise<string> {
  const { uuid } = scene.state.volumes[volumeName]!;
  await scene.cluster.submit({ type: "deleteVolume", uuid, keepMs: dayMs, sessions: [] });
  return uuid;
}

/** Waits until every brick has completed a garbage collection that began after this call. */
async function collect({ cluster, state }: RepairScene): Promise<void> {
  const from = state.gcEpoch;
  const isSwept = () => [...cluster.nodes.values()].every(({ gc }) => gc.sweptEpoch > from + 2);
  for (let round = 1; !isSwept(); round += 1) {
    assert.ok(round < 200, "nothing is swept");
    // Destroying a volume triggers another garbage collection.
    const name = `short-lived-${round}`;
    await cluster.addVolume(name, `${from}${round}`.padStart(32, "0"));
    await cluster.destroyVolume(name);
    await cluster.world.runFor(gcEveryMs);
  }
}

test("a deleted volume survives garbage collection and the loss of a brick", async () => {
  const scene = new RepairScene(1, { gcEveryMs });
  await scene.begin();
  const { cluster } = scene;
  const uuid = await remove(scene);
  await collect(scene);
  const lost = scene.nonVoter();
  await scene.crashForGood(lost);
  await cluster.submit({ type: "removeBrick", number: lost, drained: false, force: true });
  await cluster.world.runUntil(() => scene.isInOrder() && scene.isEmptied(), 120_000);
  await scene.crashForGood(scene.state.shards[0]!.primary);
  await cluster.submit({ type: "restoreVolume", uuid, name: volumeName });
  const isKnown = () =>
    [...cluster.nodes.values()].every(({ control }) => volumeName in control.state().volumes);
  await cluster.world.runUntil(isKnown);
  await scene.readBack([...cluster.nodes.keys()][0]!);
});

/** Writes unique data, and pauses after each MiB. */
async function write({ cluster }: RepairScene, volume: string, mebibytes: number): Promise<void> {
  const prng = new Prng(mebibytes);
  for (let at = 0; at < mebibytes; at += 1) {
    const data = prng.fill(Buffer.alloc(MiB));
    const done = cluster.volumeAt(1, volume)!.write(at * MiB, [data]);
    assert.deepEqual(await cluster.world.complete(done), { ok: true }, `${volume}, ${at} MiB`);
    await cluster.world.runFor(200);
  }
}

test("deleted volumes are destroyed before a write is refused for lack of space", async () => {
  const scene = new RepairScene(2, { gcEveryMs, bricks: 3 });
  const { cluster } = scene;
  await cluster.create();
  await write(scene, volumeName, 120);
  const uuid = await remove(scene);
  await cluster.addVolume("next", "9".repeat(32));
  // Three bricks of 256 MiB cannot hold two copies of both volumes.
  await write(scene, "next", 240);
  assert.equal(scene.state.deleted![uuid], undefined);
  const events = cluster
    .anyNode()!
    .control.events()
    .records.map(({ text }) => text);
  assert.ok(events.some((text) => text.includes("because the bricks are nearly full")));
});

/** Kills brick 3, then starts to delete the volume. */
async function deleteAfterKill(isUsed: boolean) {
  const sizes = { bricks: 3, shardCount: 4, volumeBytes: 64 * MiB, copies: 2 };
  const cluster = new SimCluster({ seed: 5, ...sizes });
  await cluster.create();
  const { world } = cluster;
  if (isUsed) await world.complete(cluster.volumeAt(3)!.write(0, [Buffer.alloc(512, 1)]));
  cluster.crash(3);
  const deletion = apiAt(cluster.nodes.get(1)!)("POST /v1/volumes/{name}/delete", {
    name: volumeName,
  });
  return { cluster, world, deletion };
}

test("deleting a volume waits for a dead brick's hosts to reconnect, and is then refused", async () => {
  const { cluster, world, deletion } = await deleteAfterKill(true);
  await world.runFor(hostsReturnMs);
  cluster.nodes.get(2)!.usersOf = () => ["iqn.2026-11.example:host,i,0x00023d000001"];
  const refusal = await world.complete(deletion);
  assert.match("fault" in refusal ? refusal.fault.message : "", /it is used by iqn.*:host/);
});

test("a volume is not deleted while a running brick fails to report its sessions", async () => {
  const { cluster, world, deletion } = await deleteAfterKill(true);
  cluster.nodes.get(2)!.usersOf = () => null;
  const refusal = await world.complete(deletion);
  assert.ok("fault" in refusal && refusal.fault.code === "unavailable");
  assert.match(refusal.fault.message, /: brick 2 did not say whether it is in use/);
});

test("deleting a volume that was never used does not wait for hosts to log in again", async () => {
  const { world, deletion } = await deleteAfterKill(false);
  assert.ok((await world.complete(deletion, hostsReturnMs / 2)).ok);
});
