import assert from "node:assert/strict";
import { test } from "node:test";
import { isSpaceExhausted } from "../../../brick/cluster/placement/full-bricks.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { MiB } from "../../../brick/sizes.ts";
import { isGarbageUncounted } from "../../../control/state/bricks/free-space.ts";
import { Ballast, blockBytes } from "../engine/ballast.ts";
import { volumeName } from "../sim-cluster.ts";
import { SpaceScene } from "../testing/space-scene.ts";
import { call } from "../testing/status-scene.ts";

/** A cluster that is full of live data, and the ways to free space in it. */

async function fullCluster(): Promise<SpaceScene> {
  const space = await SpaceScene.begin();
  await space.overfill();
  assert.ok(space.filledCount >= space.blocksFor(0.8), `refused at ${space.filledCount} blocks`);
  return space;
}

async function problemOf(space: SpaceScene, code: string) {
  const { problems } = (await space.ask((api) => api("GET /v1/status"))).health;
  return problems.find((problem) => problem.code === code);
}

/** Unmaps the last tenth of the data, in pieces that end inside grains. */
async function trim(space: SpaceScene): Promise<number> {
  const count = 100;
  const pieceCount = Math.floor(space.filledCount / 10 / count);
  for (let piece = 0; piece < pieceCount; piece += 1) {
    space.filledCount -= count;
    const outcome = await space.complete(space.volume.unmap({ first: space.filledCount, count }));
    assert.equal(outcome, "good");
  }
  return pieceCount * count;
}

test("a full cluster accepts new data immediately after a trim", async () => {
  const space = await fullCluster();
  assert.equal((await problemOf(space, "space_exhausted"))?.severity, "critical");
  await space.fill((await trim(space)) / 2);
  assert.equal(await problemOf(space, "space_exhausted"), undefined);
  await space.check();
});

test("a trim under a snapshot frees no space, and status names the snapshot", async () => {
  const space = await fullCluster();
  await space.snapshot("nightly");
  const freeNow = async () => (await space.ask((api) => api("GET /v1/status"))).space.freeBytes;
  // Bricks fill unevenly, so a little may be free when the first write is refused.
  const beforeBytes = await freeNow();
  const trimmedCount = await trim(space);
  for (let second = 0; second < 10; second += 1) {
    const freedBytes = (await freeNow()) - beforeBytes;
    assert.ok(freedBytes < (trimmedCount * blockBytes) / 4, `${freedBytes} bytes seem freed`);
    await space.scene.run(1000);
  }
  await space.scene.run(110_000);
  const problem = await problemOf(space, "space_exhausted");
  assert.match(JSON.stringify(problem), /snapshots hold data of disk0 \(nightly: \d/);
  await space.ask((api) => api("POST /v1/snapshots/{name}/delete", { name: "nightly" }));
  await space.fill(trimmedCount / 2);
  await space.check();
});

test("a drain is refused if the brick's data does not fit on the other running bricks", async () => {
  const space = await SpaceScene.begin();
  const { scene } = space;
  await space.fill(space.blocksFor(0.45));
  const drain = () => call(scene, 1, (api) => api("POST /v1/bricks/{number}/drain", { number: 2 }));
  scene.kill(3);
  await scene.until(() => scene.isDown(3));
  await scene.run(5000);
  assert.match(JSON.stringify(await drain()), /cannot drain brick 2: it holds .*start the bricks/);
  await scene.start(3);
  await scene.back(3);
  assert.ok((await drain()).ok);
  const use = await call(scene, 1, (api) => api("POST /v1/bricks/{number}/use", { number: 2 }));
  assert.match(JSON.stringify(use), /brick 2 is being drained/);
});

test("on a full cluster, status names a drain, and no snapshot of an empty volume", async () => {
  const space = await fullCluster();
  const { cluster } = space.scene;
  await cluster.addVolume("empty", "2".repeat(32));
  await space.ask((api) => api("POST /v1/snapshots", { name: "idle", volumes: ["empty"] }));
  await cluster.submit({ type: "drainBrick", number: 2, drain: true });
  const problem = JSON.stringify(await problemOf(space, "space_exhausted"));
  assert.match(problem, /brick drain 2 --cancel/);
  assert.doesNotMatch(problem, /snapshots hold/);
});

test("a full cluster accepts overwrites and COMPARE AND WRITE", async () => {
  const space = await fullCluster();
  assert.equal(await space.complete(space.volume.compareAndWrite(7)), "good");
  await space.overwrite(space.filledCount / 20, 16);
  await space.check();
});

test("a full cluster soon refuses overwrites of data that a snapshot retains", async () => {
  const space = await fullCluster();
  const { volume } = space;
  await space.snapshot("kept");
  const count = await space.complete(volume.fill({ first: 0, count: space.filledCount }));
  assert.ok(count < space.filledCount / 20);
  assert.equal(volume.outcomes.get("no_space"), 1);
  await space.ask((api) => api("POST /v1/snapshots/{name}/delete", { name: "kept" }));
  await space.overwrite(space.filledCount / 50, 16);
  await space.check();
});

test("a full cluster accepts new data once a brick is added", async () => {
  const space = await fullCluster();
  await space.scene.cluster.join();
  await space.fill(space.blocksFor(0.15));
  await space.check();
});

test("a full cluster accepts new data once a volume is deleted", async () => {
  const space = await fullCluster();
  const { cluster } = space.scene;
  const { uuid } = space.scene.state.volumes[volumeName]!;
  await cluster.submit({ type: "deleteVolume", uuid, keepMs: 86_400_000, sessions: [] });
  await cluster.addVolume(volumeName, "0d".repeat(16));
  space.filledCount = 0;
  await space.fill(space.blocksFor(0.5));
});

test("writes are not refused just after the last deleted volume is destroyed", async () => {
  const space = await SpaceScene.begin();
  const { scene } = space;
  await scene.cluster.addVolume("old", "2".repeat(32));
  await scene.until(() => scene.cluster.volumeAt(1, "old") !== undefined);
  for (let at = 0; at < 24; at += 1) {
    const data = new Prng(at).fill(Buffer.alloc(MiB));
    assert.ok((await space.complete(scene.cluster.volumeAt(1, "old")!.write(at * MiB, [data]))).ok);
  }
  await space.overfill();
  await space.ask((api) => api("POST /v1/volumes/{name}/delete", { name: "old" }));
  await scene.until(() => Object.keys(scene.state.deleted).length === 0);
  assert.equal(isSpaceExhausted(scene.state, 2), false);
  await space.fill(space.blocksFor(0.1));
});

test("writes are refused again if purging a deleted volume freed too little space", async () => {
  const space = await fullCluster();
  const { scene } = space;
  await scene.cluster.addVolume("old", "2".repeat(32));
  await space.ask((api) => api("POST /v1/volumes/{name}/delete", { name: "old" }));
  await scene.until(() => Object.keys(scene.state.deleted).length === 0);
  // Meanwhile writes wait for that space, so the volume is not healthy.
  const { condition } = await space.ask((api) =>
    api("GET /v1/volumes/{name}", { name: volumeName }),
  );
  assert.deepEqual([condition, isSpaceExhausted(scene.state, 2)], ["out_of_space", false]);
  await scene.until(() => isSpaceExhausted(scene.state, 2), 30_000);
});

test("after a rollback, a volume that is trimmed shows no used space", async () => {
  const space = await SpaceScene.begin();
  const { scene, volume } = space;
  const all = { first: 0, count: 1024 };
  await space.fill(all.count);
  await space.snapshot("kept");
  await space.ask((api) =>
    api("POST /v1/volumes/{name}/rollback", { name: volumeName, snapshot: "kept", force: true }),
  );
  await scene.run(10_000);
  const { items: taken } = await space.ask((api) => api("GET /v1/snapshots"));
  assert.deepEqual(
    taken.map(({ onlyBytes }) => onlyBytes),
    [0, 0],
  );
  assert.equal(await space.complete(volume.unmap(all)), "good");
  for (const { name } of taken)
    await space.ask((api) => api("POST /v1/snapshots/{name}/delete", { name }));
  await scene.run(130_000);
  assert.equal(
    (await space.ask((api) => api("GET /v1/volumes/{name}", { name: volumeName }))).usedBytes,
    0,
  );
});

test("purging a hundred empty deleted volumes for space does not delay a write for long", async () => {
  const space = await SpaceScene.begin();
  for (let at = 100; at < 200; at += 1) {
    await space.scene.cluster.addVolume(`v${at}`, String(at).repeat(11).slice(0, 32));
    await space.ask((api) => api("POST /v1/volumes/{name}/delete", { name: `v${at}` }));
  }
  const begunMs = space.scene.cluster.world.clock.nowMs;
  await space.overfill();
  assert.deepEqual(space.scene.state.deleted, {});
  const tookMs = space.scene.cluster.world.clock.nowMs - begunMs;
  assert.ok(tookMs < 120_000, `${tookMs} ms`);
});

test("if only a brick that is down has free space, writes wait for it instead of failing", async () => {
  const space = await SpaceScene.begin();
  const { scene, volume } = space;
  await space.fill(space.blocksFor(0.6));
  scene.crash(3);
  const count = space.blocksFor(0.19);
  const filled = volume.fill({ first: space.filledCount, count });
  await scene.run(150_000);
  assert.ok(volume.outcomes.has("unavailable"), "the two others have taken it all");
  assert.match(JSON.stringify(await problemOf(space, "space_exhausted")), /wait.*start brick 3/);
  await scene.start(3);
  assert.equal(await space.complete(filled), count);
  await space.check();
});

test("if two bricks filled up while the third was down, data move there to make space", async () => {
  const space = await SpaceScene.begin();
  const { scene, volume } = space;
  await space.fill(space.blocksFor(0.3));
  scene.crash(3);
  const count = space.blocksFor(0.48);
  const filled = volume.fill({ first: space.filledCount, count });
  await scene.until(() => volume.outcomes.has("unavailable"));
  await scene.start(3);
  assert.equal(await space.complete(filled), count);
  assert.ok(scene.cluster.copiedBytes > 0);
  await space.check();
});

test("deleted volumes and journals are kept if a power cut only hid reclaimable garbage", async () => {
  const space = await SpaceScene.begin();
  const { scene, volume } = space;
  await space.fill(space.blocksFor(0.63));
  const uuid = "0d".repeat(16);
  await scene.cluster.addVolume("old", uuid);
  await scene.cluster.submit({ type: "deleteVolume", uuid, keepMs: 86_400_000, sessions: [] });
  await scene.cluster.addVolume("logged", "1e".repeat(16));
  const logged = new Ballast(scene.cluster, "logged", blockBytes);
  const rule = { windowSeconds: 3600, everySeconds: 1 };
  await space.ask((api) => api("POST /v1/volumes/{name}/journal", { name: "logged", ...rule }));
  for (let moment = 0; moment < 3; moment += 1) {
    await space.complete(logged.write({ first: 0, count: 1 }));
    await scene.run(2000);
  }
  // Overwrite half of each grain. The old half remains as dead data inside its chunk.
  for (let first = 0; first < space.filledCount; first += 256) {
    const runs = Array.from({ length: 16 }, (_, at) => ({ first: first + 16 * at, count: 8 }));
    await space.complete(Promise.all(runs.map((run) => volume.write(run))));
  }
  scene.crash(1, 2, 3);
  await scene.start(1, 2, 3);
  await scene.run(120_000);
  assert.deepEqual(Object.keys(scene.state.deleted), [uuid]);
  assert.equal(scene.state.journalSpaceFreed, undefined);
  assert.equal(isGarbageUncounted(scene.state), false);
});
