import assert from "node:assert/strict";
import { test } from "node:test";
import { contributedBytes } from "../../../brick/cluster/records/projects.ts";
import { grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { VolumeTask } from "../../../brick/volume/volume.ts";
import type { CommandOf } from "../../../control/state/commands.ts";
import { softThreshold } from "../../../iscsi/scsi/space-threshold.ts";
import { volumeName as disk, SimCluster } from "../sim-cluster.ts";
import { greedyHost, serveAt } from "../testing/greedy-host.ts";

/** The limits, used space and contribution of projects, in a whole cluster. */

type Settings = Omit<CommandOf<"changeProject">, "type" | "name">;
const nexus = { initiatorPort: "iqn.2026-11.example:a,i,0x00023d000001", targetPort: 2 };
/** Long enough for a count of the past, and for two sums of the leader. */
const restMs = 85_000;

/** The first volume, of two copies, belongs to project "lab". Brick 1 serves it. */
async function startWithLab(settings: Settings): Promise<SimCluster> {
  const cluster = await SimCluster.start();
  await serveAt(cluster, cluster.disk, 1);
  await cluster.submit({ type: "createProject", name: "lab", ...settings });
  await cluster.submit({ type: "moveVolume", name: disk, project: "lab" });
  return cluster;
}

/** Writes as a host at brick 2, and returns "ok" or the fault. All grains have the same data. */
async function write(
  cluster: SimCluster,
  offsetBytes: number,
  bytes: number,
  name = disk,
): Promise<string> {
  const data = [Buffer.alloc(bytes, `at ${cluster.world.clock.nowMs}`.padEnd(32))];
  const write = cluster.volumeAt(2, name)!.write(offsetBytes, data, new VolumeTask(nexus));
  const end = await cluster.world.complete(write);
  return end.ok ? "ok" : end.fault.code;
}

async function usedAtRest(cluster: SimCluster): Promise<Record<string, number>> {
  await cluster.run(restMs);
  const { items } = await cluster.api("GET /v1/projects", {});
  return Object.fromEntries(items.map(({ name, usedBytes }) => [name, usedBytes]));
}

async function quotaProblems(cluster: SimCluster): Promise<string[]> {
  const { health } = await cluster.api("GET /v1/status", {});
  return health.problems.map(({ code }) => code).filter((code) => code.startsWith("quota"));
}

test("a project's limit is divided among bricks, and its volumes take turns", async () => {
  const cluster = await startWithLab({ iopsMax: 400 });
  for (const [name, brick] of [
    ["second", 1],
    ["third", 1],
    ["far", 2],
  ] as const) {
    await serveAt(cluster, await cluster.volume(name), brick);
    await cluster.submit({ type: "moveVolume", name, project: "lab" });
  }
  await cluster.submit({ type: "changeProject", name: "lab", iopsMax: 600 });
  await cluster.submit({ type: "limitVolume", name: "third", iops: 100 });
  const depths = { [disk]: 64, second: 4, third: 16, far: 16 };
  const loads = Object.entries(depths).map(([name, depth]) =>
    greedyHost(cluster, { portal: 2, name, depth, only: "read" }),
  );
  await cluster.run(3000);
  for (const load of loads) load.done = 0;
  await cluster.run(15_000);
  // Brick 1 has three quarters, and what "third" may not use goes to the two beside it.
  for (const [at, expected] of [175, 175, 100, 150].entries()) {
    const iops = loads[at]!.done / 15;
    assert.ok(Math.abs(iops / expected - 1) < 0.05, `${iops} IOPS instead of ${expected}`);
  }
  for (const load of loads) Object.assign(load, { done: 0, isStopped: true });
  await cluster.submit({ type: "changeProject", name: "lab", iopsMax: null });
  await cluster.run(50);
  assert.equal(loads[0]!.done, 64);
  assert.deepEqual(
    loads.flatMap(({ faults }) => faults),
    [],
  );
});

test("at rest, used space equals what was written and is still kept, to the byte", async () => {
  const cluster = await startWithLab({ usedBytesMax: 2 ** 40 });
  await cluster.submit({ type: "createProject", name: "other" });
  await write(cluster, 0, MiB);
  await write(cluster, 64 * MiB, 512);
  await cluster.snapshot("noon", disk);
  await write(cluster, 0, grainBytes + 4 * KiB);
  const clone = { name: disk, snapshot: "noon", as: "copy", project: "other" };
  await cluster.api("POST /v1/volumes/{name}/clone", clone);
  await cluster.run(200);
  await write(cluster, 0, 8 * KiB, "copy");
  const [atNoon, since] = [MiB + 512, grainBytes + 4 * KiB];
  const shared = { lab: 2 * (atNoon + since), other: 2 * 8 * KiB };
  assert.deepEqual(await usedAtRest(cluster), shared);
  // The snapshot that undoes a rollback keeps what was written since noon.
  const back = { name: disk, snapshot: "noon", force: true };
  await cluster.api("POST /v1/volumes/{name}/rollback", back);
  await cluster.api("POST /v1/volumes/{name}/delete", { name: disk, force: true });
  assert.deepEqual(await usedAtRest(cluster), shared);
  await cluster.api("POST /v1/deleted-volumes/{volume}/destroy", { volume: disk });
  // Nothing reads the 8 KiB that the clone has covered.
  assert.deepEqual(await usedAtRest(cluster), { lab: 0, other: 2 * atNoon });
});

test("at its quota a project cannot write, also after a power cut, until it trims", async () => {
  const cluster = await startWithLab({ usedBytesMax: 20 * MiB });
  await serveAt(cluster, await cluster.volume("beside"), 1);
  const volume = () => cluster.volumeAt(2)!;
  const writeAndWait = async (fromMiB: number, countMiB: number) => {
    assert.equal(await write(cluster, fromMiB * MiB, countMiB * MiB), "ok");
    await cluster.run(11_000);
  };
  await writeAndWait(0, 7);
  assert.equal(softThreshold(volume().space()).crossed, false);
  assert.deepEqual(await quotaProblems(cluster), []);
  await writeAndWait(7, 1);
  assert.equal(softThreshold(volume().space()).crossed, true);
  assert.deepEqual(await quotaProblems(cluster), ["quota_near"]);
  assert.equal((await cluster.api("GET /v1/volumes/{name}", { name: disk })).freeBytes, 2 * MiB);
  await writeAndWait(8, 2);
  assert.deepEqual(await quotaProblems(cluster), ["quota_reached"]);
  assert.equal(await write(cluster, 0, 512), "no_space");
  assert.equal(await write(cluster, 0, 512, "beside"), "ok");
  cluster.crash(...cluster.bricks);
  for (const brick of cluster.bricks) cluster.start(brick);
  await cluster.until(() => cluster.nodes.size === 3);
  for (let second = 0; second < 30; second += 1) {
    await cluster.run(1000);
    assert.equal(cluster.state.projects.lab!.usedBytes, 20 * MiB);
  }
  assert.equal(await write(cluster, 0, 512), "no_space");
  assert.ok((await cluster.world.complete(volume().read(0, MiB, new VolumeTask(nexus)))).ok);
  assert.ok((await cluster.world.complete(volume().unmap(0, 5 * MiB, new VolumeTask(nexus)))).ok);
  await cluster.run(11_000);
  await writeAndWait(0, 1);
  assert.deepEqual(await quotaProblems(cluster), []);
});

test("the leader lowers the contribution of a brick that is down", async () => {
  const cluster = await startWithLab({ bricks: [3], credit: 1 });
  const contributed = () => contributedBytes(cluster.state.projects.lab!);
  const full = cluster.state.bricks[3]!.capacityBytes;
  await cluster.run(20_000);
  assert.equal(contributed(), full);
  // A new leader averages at once, which saves this test an hour.
  cluster.crash(...cluster.bricks);
  for (const brick of [1, 2]) cluster.start(brick);
  await cluster.run(60_000);
  assert.ok(contributed() < full && contributed() > 0.999 * full, `${contributed()} of ${full}`);
});
