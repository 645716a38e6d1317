import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { strandedBricks } from "../../../brick/cluster/placement/fair-share.ts";
import { verdict } from "../../../brick/cluster/space/verdict.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { isGarbageUncounted } from "../../../control/state/bricks/free-space.ts";
import { Ballast, blockBytes } from "../engine/ballast.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { capacityBytes, type FillingHost, startSmall } from "../testing/filling-host.ts";

/** A cluster that is full of live data, and the ways to free space in it. */

async function fullCluster() {
  const { cluster, host } = await startSmall();
  await host.overfill();
  assert.ok(host.filledCount >= host.blocksFor(0.8), `refused at ${host.filledCount} blocks`);
  return { cluster, host };
}

async function problemOf(cluster: SimCluster, code: string) {
  const { problems } = (await cluster.api("GET /v1/status")).health;
  return problems.find((problem) => problem.code === code);
}

/** Unmaps the last tenth of the data, in pieces that end inside grains. */
async function trim(host: FillingHost): Promise<number> {
  const count = 100;
  const pieceCount = Math.floor(host.filledCount / 10 / count);
  for (let piece = 0; piece < pieceCount; piece += 1) {
    host.filledCount -= count;
    const outcome = await host.complete(host.unmap({ first: host.filledCount, count }));
    assert.equal(outcome, "good");
  }
  return pieceCount * count;
}

function isRefused(state: ClusterState): boolean {
  return verdict(state, { copies: 2, degradedWrites: true }).is === "refuse";
}

test("a full cluster accepts new data immediately after a trim", async () => {
  const { cluster, host } = await fullCluster();
  assert.equal((await problemOf(cluster, "space_exhausted"))?.severity, "critical");
  await host.append((await trim(host)) / 2);
  assert.equal(await problemOf(cluster, "space_exhausted"), undefined);
  await host.verify();
});

test("a trim under a snapshot frees no space, and status names the snapshot", async () => {
  const { cluster, host } = await fullCluster();
  await cluster.snapshot("nightly");
  const freeNow = async () => (await cluster.api("GET /v1/status")).space.freeBytes;
  // Bricks fill unevenly, so a little may be free when the first write is refused.
  const beforeBytes = await freeNow();
  const trimmedCount = await trim(host);
  for (let second = 0; second < 10; second += 1) {
    const freedBytes = (await freeNow()) - beforeBytes;
    assert.ok(freedBytes < (trimmedCount * blockBytes) / 4, `${freedBytes} bytes seem freed`);
    await cluster.run(1000);
  }
  await cluster.run(110_000);
  const problem = await problemOf(cluster, "space_exhausted");
  assert.match(JSON.stringify(problem), /snapshots hold data of disk0 \(nightly: \d/);
  await cluster.api("POST /v1/snapshots/{name}/delete", { name: "nightly" });
  await host.append(trimmedCount / 2);
  await host.verify();
});

test("a drain is refused if the brick's data does not fit on the other running bricks", async () => {
  const { cluster, host } = await startSmall();
  await host.append(host.blocksFor(0.45));
  const drain = () => cluster.at(1).ask("POST /v1/bricks/{number}/drain", { number: 2 });
  cluster.kill(3);
  await cluster.until(() => cluster.isDown(3));
  await cluster.run(5000);
  assert.match(
    JSON.stringify(await drain()),
    /cannot drain brick 2: that takes .*start the bricks/,
  );
  await cluster.bringBack(3);
  assert.ok((await drain()).ok);
  const use = await cluster.at(1).ask("POST /v1/bricks/{number}/use", { number: 2 });
  assert.match(JSON.stringify(use), /brick 2 is being drained/);
});

test("on a full cluster, status names a drain, and no snapshot of an empty volume", async () => {
  const { cluster } = await fullCluster();
  await cluster.addVolume("empty", "2".repeat(32));
  await cluster.api("POST /v1/snapshots", { name: "idle", volumes: ["empty"] });
  await cluster.submit({ type: "drainBrick", number: 2, drain: true });
  const problem = JSON.stringify(await problemOf(cluster, "space_exhausted"));
  assert.match(problem, /brick drain 2 --cancel/);
  assert.doesNotMatch(problem, /snapshots hold/);
});

test("a full cluster accepts overwrites and COMPARE AND WRITE", async () => {
  const { host } = await fullCluster();
  assert.equal(await host.complete(host.compareAndWrite(7)), "good");
  await host.overwrite(host.filledCount / 20, 16);
  await host.verify();
});

test("a full cluster soon refuses overwrites of data that a snapshot retains", async () => {
  const { cluster, host } = await fullCluster();
  await cluster.snapshot("kept");
  const count = await host.complete(host.fill({ first: 0, count: host.filledCount }));
  assert.ok(count < host.filledCount / 20);
  assert.equal(host.outcomes.get("no_space"), 1);
  await cluster.api("POST /v1/snapshots/{name}/delete", { name: "kept" });
  await host.overwrite(host.filledCount / 50, 16);
  await host.verify();
});

test("a full cluster accepts new data once a brick is added", async () => {
  const { cluster, host } = await fullCluster();
  await cluster.join();
  await host.append(host.blocksFor(0.15));
  await host.verify();
});

test("a full cluster accepts new data once a volume is deleted", async () => {
  const { cluster, host } = await fullCluster();
  const { uuid } = cluster.state.volumes[volumeName]!;
  await cluster.submit({ type: "deleteVolume", uuid, keepMs: 86_400_000, sessions: [] });
  await cluster.addVolume(volumeName, "0d".repeat(16));
  host.filledCount = 0;
  await host.append(host.blocksFor(0.5));
});

test("writes are not refused just after the last deleted volume is destroyed", async () => {
  const { cluster, host } = await startSmall();
  await cluster.volume("old", { filledGrains: (24 * MiB) / grainBytes });
  await host.overfill();
  await cluster.api("POST /v1/volumes/{name}/delete", { name: "old" });
  await cluster.until(() => Object.keys(cluster.state.deleted).length === 0);
  assert.equal(isRefused(cluster.state), false);
  await host.append(host.blocksFor(0.1));
});

test("writes are refused again if purging a deleted volume freed too little space", async () => {
  const { cluster } = await fullCluster();
  await cluster.addVolume("old", "2".repeat(32));
  await cluster.api("POST /v1/volumes/{name}/delete", { name: "old" });
  await cluster.until(() => Object.keys(cluster.state.deleted).length === 0);
  // Meanwhile writes wait for that space, so the volume is not healthy.
  const { condition } = await cluster.api("GET /v1/volumes/{name}", { name: volumeName });
  assert.deepEqual([condition, isRefused(cluster.state)], ["out_of_space", false]);
  await cluster.until(() => isRefused(cluster.state), 30_000);
});

test("after a rollback, a volume that is trimmed shows no used space", async () => {
  const { cluster, host } = await startSmall();
  const all = { first: 0, count: 1024 };
  await host.append(all.count);
  await cluster.snapshot("kept");
  await cluster.api("POST /v1/volumes/{name}/rollback", {
    name: volumeName,
    snapshot: "kept",
    force: true,
  });
  await cluster.run(10_000);
  const { items: taken } = await cluster.api("GET /v1/snapshots");
  assert.deepEqual(
    taken.map(({ onlyBytes }) => onlyBytes),
    [0, 0],
  );
  assert.equal(await host.complete(host.unmap(all)), "good");
  for (const { name } of taken) await cluster.api("POST /v1/snapshots/{name}/delete", { name });
  await cluster.run(130_000);
  assert.equal((await cluster.api("GET /v1/volumes/{name}", { name: volumeName })).usedBytes, 0);
});

test("purging a hundred empty deleted volumes for space does not delay a write for long", async () => {
  const { cluster, host } = await startSmall();
  for (let at = 100; at < 200; at += 1) {
    await cluster.addVolume(`v${at}`, String(at).repeat(11).slice(0, 32));
    await cluster.api("POST /v1/volumes/{name}/delete", { name: `v${at}` });
  }
  const begunMs = cluster.world.clock.nowMs;
  await host.overfill();
  assert.deepEqual(cluster.state.deleted, {});
  const tookMs = cluster.world.clock.nowMs - begunMs;
  assert.ok(tookMs < 120_000, `${tookMs} ms`);
});

test("if only a brick that is down has free space, writes wait for it instead of failing", async () => {
  const { cluster, host } = await startSmall();
  await host.append(host.blocksFor(0.6));
  cluster.crash(3);
  const count = host.blocksFor(0.19);
  const filled = host.fill({ first: host.filledCount, count });
  await cluster.run(150_000);
  assert.ok(host.outcomes.has("unavailable"), "the two others have taken it all");
  assert.match(JSON.stringify(await problemOf(cluster, "space_exhausted")), /wait.*start brick 3/);
  await cluster.boot(3);
  assert.equal(await host.complete(filled), count);
  await host.verify();
});

/** Fills bricks 1 and 2 while brick 3 is down, and then the whole cluster. */
async function fillUnevenly(pins: number[], options?: SimClusterOptions) {
  const { cluster, host } = await startSmall(options);
  for (const [at, brick] of pins.entries()) {
    const { name } = at === 0 ? host : await cluster.volume(`on${brick}`);
    await cluster.submit({ type: "pinVolume", name, brick });
  }
  await host.append(host.blocksFor(0.3));
  cluster.crash(3);
  const count = host.blocksFor(0.48);
  const filled = host.fill({ first: host.filledCount, count });
  await cluster.until(() => host.outcomes.has("unavailable"));
  await cluster.boot(3);
  assert.equal(await host.complete(filled), count);
  // Once nothing can move any more, writes must be refused, and not wait for ever.
  host.filledCount += count;
  await host.overfill();
  await host.verify();
  return { cluster, filledBytes: host.filledCount * blockBytes };
}

test("if two bricks filled up while the third was down, data move there to make space", async () => {
  assert.ok((await fillUnevenly([])).cluster.copiedBytes > 0);
});

test("a pinned copy does not keep data from moving to the last brick with space", async () => {
  for (const pins of [[1], [3], [3, 1, 2]]) await fillUnevenly(pins);
});

test("data move from a full brick to the last one with space on the same machine", async () => {
  await fillUnevenly([], { machines: ["m1", "m2", "m2"] });
});

test("data move to the last brick with space, also if it is larger than all others", async () => {
  const capacitiesBytes = [1, 1, 2.5].map((size) => size * capacityBytes);
  const { filledBytes } = await fillUnevenly([], { capacitiesBytes });
  // The large brick can take one copy of everything, and the two others share the second.
  assert.ok(filledBytes >= 0.8 * 2 * capacityBytes, `refused at ${filledBytes / MiB} MiB`);
});

test("writes are refused once nothing more can move, and go on when the pin ends", async () => {
  const { cluster, host } = await startSmall({ copies: 1 });
  const pin = (brick: number | null) =>
    cluster.submit({ type: "pinVolume", name: volumeName, brick });
  await cluster.volume("other", { copies: 2 });
  // The only copy belongs on brick 1. So what brick 2 gets in its place never moves to brick 3.
  await pin(1);
  await cluster.takeDown(3);
  while (![1, 2].every((brick) => cluster.state.bricks[brick]!.full)) {
    await host.append(host.blocksFor(0.005));
    await cluster.run(1000);
  }
  await cluster.boot(3);
  const other = new Ballast(cluster, "other", 8 * MiB, 1);
  const write = () => host.complete(other.insist(() => other.write({ first: 0, count: 256 })));
  assert.equal(await write(), "no_space");
  assert.equal(strandedBricks(cluster.state)[0]?.number, 3);
  assert.match(JSON.stringify((await cluster.api("GET /v1/status")).jobs), /end a pin/);
  await pin(null);
  await cluster.until(() => !isRefused(cluster.state));
  assert.equal(await write(), "good");
  await host.verify();
});

test("deleted volumes and journals are kept if a power cut only hid reclaimable garbage", async () => {
  const { cluster, host } = await startSmall();
  await host.append(host.blocksFor(0.63));
  const uuid = "0d".repeat(16);
  await cluster.addVolume("old", uuid);
  await cluster.submit({ type: "deleteVolume", uuid, keepMs: 86_400_000, sessions: [] });
  await cluster.addVolume("logged", "1e".repeat(16));
  const logged = new Ballast(cluster, "logged", blockBytes);
  const rule = { windowSeconds: 3600, everySeconds: 1 };
  await cluster.api("POST /v1/volumes/{name}/journal", { name: "logged", ...rule });
  for (let moment = 0; moment < 3; moment += 1) {
    await host.complete(logged.write({ first: 0, count: 1 }));
    await cluster.run(2000);
  }
  // Overwrite half of each grain. The old half remains as dead data inside its chunk.
  for (let first = 0; first < host.filledCount; first += 256) {
    const runs = Array.from({ length: 16 }, (_, at) => ({ first: first + 16 * at, count: 8 }));
    await host.complete(Promise.all(runs.map((run) => host.write(run))));
  }
  cluster.crash(1, 2, 3);
  await cluster.boot(1, 2, 3);
  await cluster.run(120_000);
  assert.deepEqual(Object.keys(cluster.state.deleted), [uuid]);
  assert.equal(cluster.state.journalSpaceFreed, undefined);
  assert.equal(isGarbageUncounted(cluster.state), false);
});

/** Writes unique data, and pauses after each MiB. */
async function writeSlowly(cluster: SimCluster, volume: string, mebibytes: number): Promise<void> {
  const prng = new Prng(mebibytes);
  for (let at = 0; at < mebibytes; at += 1) {
    const data = prng.fill(Buffer.alloc(MiB));
    const done = cluster.volumeAt(1, volume)!.write(at * MiB, [data]);
    assert.deepEqual(await cluster.world.complete(done), { ok: true }, `${volume}, ${at} MiB`);
    await cluster.run(200);
  }
}

test("deleted volumes are destroyed before a write is refused for lack of space", async () => {
  const cluster = await SimCluster.start({ gcEveryMs: 500 });
  await writeSlowly(cluster, volumeName, 120);
  const { uuid } = cluster.disk.record;
  await cluster.submit({ type: "deleteVolume", uuid, keepMs: 86_400_000, sessions: [] });
  await cluster.addVolume("next", "9".repeat(32));
  // Three bricks of 256 MiB cannot hold two copies of both volumes.
  await writeSlowly(cluster, "next", 240);
  assert.equal(cluster.state.deleted![uuid], undefined);
  const events = cluster
    .anyNode()!
    .control.events()
    .records.map(({ text }) => text);
  assert.ok(events.some((text) => text.includes("because the bricks are nearly full")));
});
