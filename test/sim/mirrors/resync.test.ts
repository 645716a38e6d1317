import assert from "node:assert/strict";
import { test } from "node:test";
import {
  MemoryRepositories,
  MemoryWorker,
  memoryIdentity,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { flattenFromCount } from "../../../brick/cluster/flattening.ts";
import type { MirrorMode } from "../../../brick/cluster/records/mirrors.ts";
import { sessionMessage } from "../../../brick/mirror/mirror-session.ts";
import { grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { sized } from "../../tiers/run-size.ts";
import { logSector, MirrorScene, small } from "./testing/mirror-scene.ts";
import type { SimSite } from "./testing/two-sites.ts";

const sliceBytes = 4 * KiB;
const filledGrains = 64;
const allGrains = Array.from({ length: filledGrains }, (_, grain) => grain);

/** An `async` mirror whose volume `data` begins with 4 MiB of data. */
async function beginFilled(): Promise<MirrorScene> {
  const scene = await MirrorScene.prepare(small);
  const bytes = scene.sites.prng.fill(Buffer.alloc(filledGrains * grainBytes));
  await scene.bern.write("data", 0, bytes);
  await scene.create("async");
  await scene.untilInSync();
  assertSent(scene.sentBytes(scene.bern), bytes.length);
  return scene;
}

/** Changes one slice in each of these grains, and returns how many bytes that are. */
async function change(scene: MirrorScene, site: SimSite, grains: number[]): Promise<number> {
  for (const grain of grains) {
    const offsetBytes = grain * grainBytes + (grain % 16) * sliceBytes;
    await site.write("data", offsetBytes, scene.sites.prng.fill(Buffer.alloc(sliceBytes)));
  }
  return grains.length * sliceBytes;
}

function assertSent(sentBytes: number, differingBytes: number): void {
  const text = `${sentBytes} bytes were sent for ${differingBytes} that differ`;
  assert.ok(sentBytes >= differingBytes && sentBytes <= 1.02 * differingBytes, text);
}

async function assertSameData(scene: MirrorScene): Promise<void> {
  const read = async (site: SimSite) =>
    site.readSnapshot(await scene.snapshot(site), "data", allGrains);
  assert.ok((await read(scene.bern)).equals(await read(scene.oslo)));
}

test("a resync sends the slices that differ, and none that were written again unchanged", async () => {
  const scene = await beginFilled();
  const { bern } = scene;
  const beforeBytes = scene.sentBytes(bern);
  await bern.write("data", 0, await bern.read("data", 0, 2 * MiB));
  const differingBytes = await change(scene, bern, allGrains);
  await scene.untilInSync();
  assertSent(scene.sentBytes(bern) - beforeBytes, differingBytes);
  await assertSameData(scene);
});

test("a long outage leaves no snapshot at the primary, and only differences travel after it", async () => {
  const scene = await beginFilled();
  const { bern, sites } = scene;
  scene.dials.isCut = true;
  for (let round = 0; round < 5; round += 1) {
    await change(scene, bern, allGrains);
    await sites.run(30_000);
    assert.deepEqual([bern.state.snapshots, bern.state.pendingSnapshots], [[], {}]);
  }
  const beforeBytes = scene.sentBytes(bern);
  scene.dials.isCut = false;
  await scene.untilInSync();
  assertSent(scene.sentBytes(bern) - beforeBytes, filledGrains * sliceBytes);
  await assertSameData(scene);
});

test("an interrupted resync drops the primary's snapshot, and does not start over", async () => {
  const scene = await beginFilled();
  const { bern, sites } = scene;
  scene.dials.isCut = true;
  await bern.write("data", 0, sites.prng.fill(Buffer.alloc(filledGrains * grainBytes)));
  Object.assign(scene.dials, { isCut: false, bytesPerSecond: MiB });
  const stored = () => scene.report(scene.oslo)!.link.streamBytes;
  const storedBefore = stored();
  await scene.until(() => stored() > storedBefore + 2 * MiB);
  scene.dials.isCut = true;
  await sites.run(10_000);
  assert.deepEqual(bern.state.snapshots, []);
  const [againBytes, arrivedBytes] = [scene.sentBytes(bern), stored() - storedBefore];
  scene.dials.isCut = false;
  await scene.untilInSync();
  assert.ok(scene.sentBytes(bern) - againBytes <= 1.02 * 4 * MiB - arrivedBytes);
  await assertSameData(scene);
});

test("a failback sends only differences, and undoes what the old primary wrote alone", async () => {
  const scene = await beginFilled();
  const { bern, oslo } = scene;
  scene.dials.isCut = true;
  let differingBytes = await change(scene, bern, allGrains.slice(0, 24));
  await scene.failOver(oslo, true);
  differingBytes += await change(scene, oslo, allGrains.slice(24, 60));
  const kept = await oslo.read("data", 0, filledGrains * grainBytes);
  scene.dials.isCut = false;
  await scene.demote(bern);
  const beforeBytes = scene.sentBytes(oslo);
  await scene.untilInSync(oslo);
  assertSent(scene.sentBytes(oslo) - beforeBytes, differingBytes);
  await scene.failOver(bern, false);
  assert.ok(scene.sentBytes(oslo) - beforeBytes < differingBytes + 16 * KiB);
  assert.ok(kept.equals(await bern.read("data", 0, kept.length)));
});

test("a grain that was unmapped is unmapped at the secondary", async () => {
  const scene = await MirrorScene.begin("async", {}, small);
  await scene.fill();
  await scene.untilInSync();
  await scene.good("unmap", 128, 128);
  await scene.good("unmap", logSector + 3, 2);
  await scene.checkEqual();
});

test("after a rollback the secondary gets the older data, and the mirror is protected again", async () => {
  const scene = await MirrorScene.begin("remote-sync", { strict: true }, small);
  await scene.good("write", 0, 256);
  const snapshot = await scene.snapshot(scene.bern);
  await scene.fill();
  // The bookmark passes all these writes.
  await scene.sites.run(12_000);
  scene.dials.isCut = true;
  await scene.rollBack(scene.bern, "data", snapshot);
  assert.equal(scene.record(scene.bern)!.isProtected, false);
  scene.dials.isCut = false;
  await scene.checkEqual();
});

for (const mode of sized<MirrorMode[]>({
  gate: ["remote-sync"],
  release: ["async", "remote-sync"],
})) {
  test(`${mode}: the sites stay equal while the primary's chain of rollbacks is flattened`, async () => {
    const scene = await MirrorScene.begin(mode, {}, small);
    const { bern } = scene;
    for (let count = 0; count < flattenFromCount + 2; count += 1) {
      // Each origin has sectors that no later one has, and hides some of the one before.
      await scene.good("write", 24 * count, 32);
      if (count % 3 === 0) await scene.good("unmap", 24 * count + 8);
      const snapshot = await scene.snapshot(bern);
      await scene.good("write", 0, 256);
      await scene.rollBack(bern, "data", snapshot);
      if (count >= flattenFromCount - 2) await scene.checkEqual();
    }
    assert.ok(bern.state.volumes.data!.origins.length < flattenFromCount);
    await scene.failOver(scene.oslo, false);
  });
}

test("a streaming resync does not overwrite a newer write with the data of its snapshot", async () => {
  const scene = await MirrorScene.begin("local-sync", {}, small);
  const looks = scene.holdBack(scene.bern, ({ type }) => type === sessionMessage.look);
  scene.resetConnections();
  await scene.good("write", 0);
  await scene.until(() => looks.count() > 0);
  await scene.good("write", 0);
  looks.release();
  await scene.checkEqual();
});

test("no write falls between the primary's snapshot and the start of its stream", async () => {
  const scene = await MirrorScene.begin("local-sync");
  scene.resetConnections();
  await scene.until(() => !scene.record(scene.oslo)!.isConsistent);
  for (let at = 0; at < 90; at += 1) await scene.good("write", 8 * at);
  await scene.checkEqual();
});

/** The resync has copied one volume and waits before the other. Each depends on the other. */
async function stopHalfway() {
  const repositories = new MemoryRepositories();
  const backupWorker = () => new MemoryWorker(repositories, () => Promise.resolve());
  const scene = await MirrorScene.begin("async", {}, { ...small, backupWorker });
  await scene.fill();
  await scene.untilInSync();
  await scene.good("write", 8);
  await scene.good("write", logSector);
  await scene.good("write", 0);
  let askedCount = 0;
  const hashes = scene.holdBack(
    scene.bern,
    ({ type }) => type === sessionMessage.hash && (askedCount += 1) > 1,
  );
  await scene.until(() => hashes.count() === 1);
  await scene.sites.run(100);
  return { scene, hashes };
}

test("a failover during a resync goes back to the last consistent state", async () => {
  const { scene } = await stopHalfway();
  scene.bern.crash();
  await scene.failOver(scene.oslo, true);
});

test("a second resync keeps the recovery snapshot of the first", async () => {
  const { scene, hashes } = await stopHalfway();
  scene.resetConnections();
  await scene.until(() => hashes.count() > 1);
  scene.bern.crash();
  await scene.failOver(scene.oslo, true);
});

test("an operator's snapshot during a resync has the last consistent state", async () => {
  const { scene, hashes } = await stopHalfway();
  await scene.checkSnapshot();
  hashes.release();
  await scene.checkEqual();
});

test("a backup during a resync reads the recovery snapshot, and has its time", async () => {
  const { scene } = await stopHalfway();
  const { oslo } = scene;
  const name = "offsite";
  await oslo.order((api) => api("POST /v1/repositories", { name, address: "/b", encrypt: false }));
  await oslo.order((api) =>
    api("POST /v1/repositories/{name}/confirm", { name, key: memoryIdentity }),
  );
  const wanted = { volumes: ["data", "log"], repository: name, id: oslo.newId() };
  await oslo.order((api) => api("POST /v1/backups", wanted));
  await scene.until(() => oslo.state.backedUp.length > 0);
  const { snapshots } = oslo.state;
  const read = snapshots.find(({ name }) => name.startsWith("backup-"))!;
  const recovery = snapshots.find(({ id }) => id === scene.record(oslo)!.recovery)!;
  const { takenMs } = recovery;
  const dated = Object.entries(recovery.volumes).map(([uuid, part]) => [
    uuid,
    { ...part, takenMs },
  ]);
  assert.deepEqual([read.volumes, read.takenMs], [Object.fromEntries(dated), takenMs]);
});

test("a clone during a resync, as for an export, has the time of the recovery snapshot", async () => {
  const { scene } = await stopHalfway();
  const { oslo } = scene;
  await scene.sites.run(2000);
  const { takenAt } = await oslo.call("POST /v1/volumes/{name}/clone", { name: "data", as: "out" });
  const recovery = oslo.state.snapshots.find(({ id }) => id === scene.record(oslo)!.recovery)!;
  assert.equal(takenAt, new Date(recovery.takenMs).toISOString());
});

test("a journal takes no recovery point during a resync", async () => {
  const { scene, hashes } = await stopHalfway();
  const { oslo } = scene;
  const journal = { name: "data", windowSeconds: 3600, everySeconds: 1 };
  await oslo.order((api) => api("POST /v1/volumes/{name}/journal", journal));
  const hasPoints = () => Object.values(oslo.state.journals)[0]!.lines.length > 0;
  await scene.sites.run(5000);
  // The leader may have planned one just before the resync began.
  const late = { id: oslo.newId(), name: "", uuids: Object.keys(oslo.state.journals) };
  await oslo.run(({ volumes }) => volumes.snapshots.take({ ...late, kind: "recoveryPoint" }));
  assert.ok(!hasPoints());
  hashes.release();
  await scene.fill();
  await scene.until(hasPoints, 20_000);
});
