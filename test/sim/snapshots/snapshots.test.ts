import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { MiB } from "../../../brick/sizes.ts";
import { Attachments } from "../../../brick/volume/attach/attachments.ts";
import { VolumeCut } from "../../../brick/volume/gateway/volume-cut.ts";
import { sized } from "../../tiers/run-size.ts";
import { keepDoing, pause, type Scene, workUntil } from "../engine/scene.ts";
import { SnapshotChain } from "../engine/snapshot-chain.ts";
import { SimCluster, someSeeds, volumeName } from "../sim-cluster.ts";

const volumeBytes = 128 * MiB;
const runMs = sized({ gate: 3000, release: 10_000 });
const lateMsMax = 40;
/** The journal stores times in whole seconds. */
const clockSlackMs = 2_000;
/** After a rollback, the volume must serve I/O again within this time. */
const promptMs = 1_000;

for (const seed of someSeeds(2)) {
  test(`seed ${seed}: a snapshot of two volumes is consistent even if one is delayed`, async (t) => {
    const cluster = await SimCluster.start({ seed, volumeBytes });
    await cluster.addVolume("disk1", "fedcba9876543210".repeat(2));
    const { world } = cluster;
    const scene: Scene = workUntil(cluster, runMs, () => {
      const { snapshots, checks, backupReads, copies, rollbacks, recoveryPoints } = chain.counts;
      return (
        Math.min(snapshots, checks, backupReads) > 5 &&
        copies > 10 &&
        rollbacks > 0 &&
        recoveryPoints > 0
      );
    });
    const chain = new SnapshotChain(scene, [volumeName, "disk1"], 1000, volumeBytes, clockSlackMs);
    const prng = new Prng(seed);
    const { cutShards } = VolumeCut.prototype;
    t.mock.method(VolumeCut.prototype, "cutShards", async function (this: VolumeCut, to: number) {
      await pause(scene, lateMsMax * prng.unit());
      return cutShards.call(this, to);
    });
    const work = [
      ...[1, 2, 3].map(() => keepDoing(scene, prng.fork(), 15, () => chain.write(prng))),
      keepDoing(scene, prng.fork(), 50, () => chain.look(prng)),
    ];
    await world.complete(Promise.all(work), 60 * runMs);
  });
}

test("a rollback is visible at every portal, and can be undone", async () => {
  const cluster = await SimCluster.start({ volumeBytes });
  const { world } = cluster;
  // Brick 2 serves the volume, and the reads below go to brick 1 first.
  const write = (byte: number) => cluster.disk.write(0, Buffer.alloc(4096, byte), { through: 2 });
  const shown = async () => {
    const found: (number | string)[] = [];
    for (const brick of [1, 2, 3]) {
      const read = await world.complete(cluster.volumeAt(brick)!.read(0, 4096), promptMs);
      found.push(read.ok ? read.buffers[0]![0]! : read.fault.code);
    }
    return found;
  };
  await write(1);
  await cluster
    .at(1)
    .api("POST /v1/snapshots", { id: "5a".repeat(16), name: "monday", volumes: [volumeName] });
  await write(2);
  const to = (snapshot: string) =>
    cluster.at(1).api("POST /v1/volumes/{name}/rollback", { name: volumeName, snapshot });
  const { undo } = await to("monday");
  assert.deepEqual(await shown(), [1, 1, 1]);
  await to(undo!);
  assert.deepEqual(await shown(), [2, 2, 2]);
});

test("a snapshot attaches its unused volumes all at once", async (t) => {
  const cluster = await SimCluster.start({ volumeBytes });
  const { world } = cluster;
  const volumes = ["a", "b", "c", "d"];
  for (const name of volumes) await cluster.addVolume(name, name.repeat(32));
  const firstAskedMs = new Map<string, number>();
  const { locateOrAttach } = Attachments.prototype;
  t.mock.method(Attachments.prototype, "locateOrAttach", function (this: Attachments, id: string) {
    if (!firstAskedMs.has(id)) firstAskedMs.set(id, world.clock.nowMs);
    return locateOrAttach.call(this, id);
  });
  await cluster.api("POST /v1/snapshots", { name: "all", volumes });
  assert.equal(firstAskedMs.size, volumes.length);
  assert.equal(new Set(firstAskedMs.values()).size, 1);
});
