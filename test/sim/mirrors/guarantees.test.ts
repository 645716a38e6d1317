import assert from "node:assert/strict";
import { test } from "node:test";
import { isSynchronous, type MirrorMode } from "../../../brick/cluster/records/mirrors.ts";
import { sessionMessage } from "../../../brick/mirror/mirror-session.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
import { sized } from "../../tiers/run-size.ts";
import { allModes, logSector, MirrorScene, name, small } from "./testing/mirror-scene.ts";

/** What each mode promises about answered writes. `failOver` holds the result to that promise. */

const busy = { hosts: 4, pauseMsMax: 20 };

for (const mode of sized<MirrorMode[]>({ gate: ["async", "network-sync"], release: allModes })) {
  test(`${mode}: the primary site is lost under load, while packets are lost`, async () => {
    const scene = await MirrorScene.begin(mode);
    const { sites, bern, oslo } = scene;
    Object.assign(scene.dials, { delayMs: 25, lossChance: 0.01 });
    const load = scene.startLoad(bern, mode === "async" ? { hosts: 2 } : busy);
    await sites.run(mode === "async" ? 8000 : 1500);
    const lostMs = scene.nowMs;
    bern.crash();
    const lagMs = lostMs - (await scene.failOver(oslo, true));
    // In `local-sync` the queue is lost, with all behind a packet that TCP had yet to send again.
    const lagMsMax = isSynchronous(mode)
      ? 0
      : mode === "async"
        ? 5500
        : mode === "local-sync"
          ? 500
          : 20;
    assert.ok(lagMs <= lagMsMax, `the last ${lagMs} ms are lost`);
    assert.ok(load.written.length > 10);
    assert.ok(scene.nowMs - lostMs < 5000, "the failover is quick");
    await scene.good("write", 0, 8, oslo);
  });
}

test("one write at a time is at least ten times faster in network-sync than in remote-sync", async () => {
  const tookMs: number[] = [];
  for (const mode of ["network-sync", "remote-sync"] as const) {
    const scene = await MirrorScene.begin(mode);
    scene.dials.delayMs = 25;
    const startMs = scene.nowMs;
    for (let at = 0; at < 50; at += 1) await scene.good("write", 8 * at);
    tookMs.push(scene.nowMs - startMs);
  }
  assert.ok(tookMs[1]! >= 10 * tookMs[0]!, `${tookMs} ms`);
});

test("a single volume of a network-sync mirror waits as in remote-sync", async () => {
  const scene = await MirrorScene.begin("network-sync", { remoteSync: ["log"] }, small);
  scene.dials.delayMs = 25;
  assert.ok((await scene.good("write", 0)) < 25);
  assert.ok((await scene.good("write", logSector)) >= 50);
  scene.dials.isCut = true;
  const waiting = scene.issue("write", logSector);
  await scene.sites.run(500);
  assert.equal(waiting.outcome, null);
});

test("network-sync stops answering one second after acknowledgements have stopped", async () => {
  const scene = await MirrorScene.begin("network-sync", {}, small);
  const load = scene.startLoad(scene.bern, busy);
  scene.dials.isCut = true;
  const cutMs = scene.nowMs;
  await scene.sites.run(3000);
  const lastMs = load.written.at(-1)!.answeredMs - cutMs;
  assert.ok(lastMs > 500 && lastMs < 1100, `the last answer came after ${lastMs} ms`);
  scene.bern.crash();
  await scene.failOver(scene.oslo, true);
});

test("network-sync loses nothing that a slow secondary has received but not stored", async () => {
  const scene = await MirrorScene.begin("network-sync", {}, small);
  scene.oslo.cluster.world.machine(1).disk.dials.slowness = 50;
  for (let at = 0; at < 80; at += 1) await scene.good("write", 8 * at);
  scene.bern.crash();
  assert.ok(scene.report(scene.oslo)!.queuedBytes > 200 * KiB, "the secondary is behind");
  assert.equal(await scene.failOver(scene.oslo, true), Number.POSITIVE_INFINITY);
});

for (const fault of [{ isUdpBlocked: true }, { mtuBytes: 1200 }]) {
  test(`network-sync stays protected with ${JSON.stringify(fault)}`, async () => {
    const scene = await MirrorScene.begin("network-sync", {}, small);
    Object.assign(scene.dials, fault);
    const load = scene.startLoad();
    await scene.sites.run(4000);
    assert.ok(scene.record(scene.bern)!.isProtected && load.longestAnswerMs < 1000);
    const lostMs = scene.nowMs;
    scene.bern.crash();
    assert.ok((await scene.failOver(scene.oslo, true)) >= lostMs);
  });
}

test("after the timeout the mirror is unprotected, and only then are hosts answered", async () => {
  const scene = await MirrorScene.begin("remote-sync", { timeoutSeconds: 3 }, small);
  scene.dials.isCut = true;
  const waitedMs = await scene.good("write", 0);
  assert.ok(waitedMs >= 3000 && waitedMs < 3200, `${waitedMs} ms`);
  assert.equal(scene.record(scene.bern)!.isProtected, false);
  assert.ok((await scene.good("write", 0)) < 50);
  scene.dials.isCut = false;
  await scene.checkEqual();
});

test("a strict mirror answers no write without the secondary, and goes on when it is back", async () => {
  const scene = await MirrorScene.begin("remote-sync", { strict: true }, small);
  scene.dials.isCut = true;
  assert.equal(await scene.outcomeOf(scene.issue("write", 0)), "unavailable");
  assert.equal(await scene.outcomeOf(scene.issue("read", 0)), "unavailable");
  const slow = scene.bern.cluster.world.traces.of("command.slow");
  const causes = new Set(slow.map(({ fields }) => `${fields.command}: ${fields.waitsFor}`));
  assert.deepEqual(
    [...causes],
    [
      "write: mirror db to site oslo: that site has not acknowledged what was sent",
      "write: mirror db to site oslo: there is no connection to that site",
      "read: mirror db to site oslo: there is no connection to that site",
    ],
  );
  assert.ok(scene.record(scene.bern)!.isProtected);
  // The resync needs this range, while the write waits for the resync.
  const waiting = scene.issue("write", 0);
  await scene.sites.run(1000);
  scene.dials.isCut = false;
  assert.equal(await scene.outcomeOf(waiting), "good");
  await scene.checkEqual();
});

test("a read does not show a later write that the secondary lacks", async () => {
  const scene = await MirrorScene.begin("remote-sync");
  await scene.serveApartFromShards();
  const { network } = scene.bern.cluster.world;
  scene.dials.isCut = true;
  // The read's look-up is lost, and its second one finds the write.
  network.filter = (_from, _to, { type }) => type !== messageType.mapLookup;
  const read = scene.issue("read", 0);
  scene.issue("write", 0);
  await scene.sites.run(100);
  network.filter = null;
  await scene.sites.run(2000);
  assert.equal(read.outcome, null);
  scene.dials.isCut = false;
  assert.equal(await scene.outcomeOf(read), "good");
});

test("a protected mirror answers nothing during a resync", async () => {
  const scene = await MirrorScene.begin("remote-sync", {}, small);
  await scene.good("write", 0);
  const looks = scene.holdBack(scene.bern, ({ type }) => type === sessionMessage.look);
  scene.resetConnections();
  await scene.until(() => looks.count() > 0);
  const commands = [scene.issue("write", logSector), scene.issue("read", 0)];
  await scene.sites.run(1000);
  assert.ok(commands.every(({ outcome }) => outcome === null));
  scene.bern.crash();
  await scene.failOver(scene.oslo, true);
});

test("a mirror that becomes protected has answered nothing since the end of its resync", async () => {
  const scene = await MirrorScene.begin("async", {}, small);
  const { bern, oslo } = scene;
  scene.dials.delayMs = 100;
  await scene.set({ mode: "remote-sync" });
  await scene.until(() => scene.record(oslo)!.settings.mode === "remote-sync");
  await scene.until(() => !scene.record(oslo)!.isConsistent);
  await scene.until(() => scene.record(oslo)!.isConsistent);
  scene.holdBack(bern, () => true);
  scene.issue("write", 0);
  await scene.until(() => scene.record(bern)!.isProtected);
  bern.crash();
  await scene.failOver(oslo, true);
});

test("a gateway whose lease has ended does not answer a write that the secondary confirms", async () => {
  const scene = await MirrorScene.begin("remote-sync");
  const { bern, oslo } = scene;
  const { control, platform, number } = bern.cluster.nodes.get(scene.servingBrick(bern))!;
  const acknowledgements = scene.holdBack(oslo, () => true);
  const write = scene.issue("write", 0);
  await scene.sites.run(100);
  const others = bern.cluster.bricks.filter((brick) => brick !== number);
  bern.cluster.world.network.partition([number], others);
  await scene.until(() => !control.leaseValid(platform.clock.nowMs()));
  acknowledgements.release();
  assert.equal(await scene.outcomeOf(write), "unavailable");
});

test("a write that waits for the secondary fails when its attachment ends", async () => {
  const scene = await MirrorScene.begin("remote-sync", {}, small);
  scene.dials.isCut = true;
  const write = scene.issue("write", 0);
  await scene.sites.run(100);
  await scene.bern.order((api) => api("POST /v1/mirrors/{name}/demote", { name }));
  assert.equal(await scene.outcomeOf(write), "unavailable");
});

test("local-sync never stalls hosts, and its recovery point advances if they outrun the link", async () => {
  const memory = { mirrorBufferBytes: 4 * MiB };
  const scene = await MirrorScene.begin(
    "local-sync",
    { bytesPerSecondMax: MiB },
    { ...small, memory },
  );
  const [before, startMs] = [scene.record(scene.oslo)!.session, scene.nowMs];
  for (let round = 0; round < 100; round += 1) {
    assert.ok((await scene.good("write", 0, 256)) < 100);
    await scene.sites.run(20);
  }
  assert.notDeepEqual(scene.record(scene.oslo)!.session, before);
  assert.ok((await scene.checkSnapshot()) > startMs + 500);
  await scene.checkEqual();
});

test("encrypted volumes are encrypted at the secondary too, and can be read there", async () => {
  const scene = await MirrorScene.prepare({ encrypt: true });
  await scene.fill();
  await scene.create("remote-sync");
  await scene.untilInSync();
  for (const { keyDomain } of Object.values(scene.oslo.state.volumes)) assert.ok(keyDomain);
  scene.startLoad(scene.bern, busy);
  await scene.sites.run(1000);
  scene.bern.crash();
  await scene.failOver(scene.oslo, true);
});
