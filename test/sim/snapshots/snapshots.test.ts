import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { MiB } from "../../../brick/sizes.ts";
import { Attachments } from "../../../brick/volume/attach/attachments.ts";
import { VolumeCut } from "../../../brick/volume/gateway/volume-cut.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import { keepDoing, pause, type Scene } from "../engine/scene.ts";
import { SnapshotChain } from "../engine/snapshot-chain.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";

const volumeBytes = 128 * MiB;
const runMs = 10_000;
const lateMsMax = 40;
/** The journal stores times in whole seconds. */
const clockSlackMs = 2_000;
/** After a rollback, the volume must serve I/O again within this time. */
const promptMs = 1_000;

for (const seed of [1, 2]) {
  test(`seed ${seed}: a snapshot of two volumes is consistent even if one is delayed`, async (t) => {
    const sizes = { shardCount: 8, shardSpan: 2, volumeBytes, copies: 2 };
    const cluster = new SimCluster({ seed, bricks: 3, ...sizes });
    await cluster.create();
    await cluster.addVolume("disk1", "fedcba9876543210".repeat(2));
    const { world } = cluster;
    const violations: string[] = [];
    const endMs = world.clock.nowMs + runMs;
    const scene: Scene = {
      cluster,
      working: () => violations.length === 0 && world.clock.nowMs < endMs,
      calm: () => false,
      violation: (what) => violations.push(what),
      fault: () => {},
    };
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
    assert.deepEqual(violations, []);
    const { snapshots, checks, backupReads, copies, rollbacks, recoveryPoints } = chain.counts;
    const isRead = checks > 5 && backupReads > 5 && recoveryPoints > 0;
    const isBusy = snapshots > 5 && copies > 10 && rollbacks > 0 && isRead;
    assert.ok(isBusy, JSON.stringify(chain.counts));
  });
}

test("a rollback is visible at every portal, and can be undone", async () => {
  const sizes = { shardCount: 8, shardSpan: 2, volumeBytes, copies: 2 };
  const cluster = new SimCluster({ seed: 3, bricks: 3, ...sizes });
  await cluster.create();
  const { world } = cluster;
  const prng = new Prng(3);
  const api = apiAt(cluster.nodes.get(1)!, { prng });
  const ask = async <Value>(asked: Promise<AdminReply<Value>>): Promise<Value> => {
    const told = await world.complete(asked);
    assert.ok(told.ok, JSON.stringify(told));
    return told.value;
  };
  // Brick 2 serves the volume, and the reads below go to brick 1 first.
  const write = async (byte: number) => {
    const done = cluster.volumeAt(2)!.write(0, [Buffer.alloc(4096, byte)]);
    assert.deepEqual(await world.complete(done), { ok: true });
  };
  const shown = async () => {
    const found: (number | string)[] = [];
    for (const brick of [1, 2, 3]) {
      const read = await world.complete(cluster.volumeAt(brick)!.read(0, 4096), promptMs);
      found.push(read.ok ? read.buffers[0]![0]! : read.fault.code);
    }
    return found;
  };
  await write(1);
  await ask(
    api("POST /v1/snapshots", { id: "5a".repeat(16), name: "monday", volumes: [volumeName] }),
  );
  await write(2);
  const to = (snapshot: string) =>
    ask(api("POST /v1/volumes/{name}/rollback", { name: volumeName, snapshot }));
  const { undo } = await to("monday");
  assert.deepEqual(await shown(), [1, 1, 1]);
  await to(undo!);
  assert.deepEqual(await shown(), [2, 2, 2]);
});

test("a snapshot attaches its unused volumes all at once", async (t) => {
  const sizes = { shardCount: 8, shardSpan: 2, volumeBytes, copies: 2 };
  const cluster = new SimCluster({ seed: 4, bricks: 3, ...sizes });
  await cluster.create();
  const { world } = cluster;
  const volumes = ["a", "b", "c", "d"];
  for (const name of volumes) await cluster.addVolume(name, name.repeat(32));
  const firstAskedMs = new Map<string, number>();
  const { locateOrAttach } = Attachments.prototype;
  t.mock.method(Attachments.prototype, "locateOrAttach", function (this: Attachments, id: string) {
    if (!firstAskedMs.has(id)) firstAskedMs.set(id, world.clock.nowMs);
    return locateOrAttach.call(this, id);
  });
  const api = apiAt(cluster.nodes.get(1)!, { prng: new Prng(4) });
  const taken = await world.complete(api("POST /v1/snapshots", { name: "all", volumes }));
  assert.ok(taken.ok, JSON.stringify(taken));
  assert.equal(firstAskedMs.size, volumes.length);
  assert.equal(new Set(firstAskedMs.values()).size, 1);
});
