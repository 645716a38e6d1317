import assert from "node:assert/strict";
import { test } from "node:test";
import type { MirrorMode } from "../../../brick/cluster/records/mirrors.ts";
import { TimeShare } from "../../../brick/platform/time-share.ts";
import { GiB, KiB, TiB } from "../../../brick/sizes.ts";
import { SnapshotMap } from "../../../brick/volume/snapshot/snapshot-map.ts";
import { sized } from "../../tiers/run-size.ts";
import { allModes, MirrorScene, name, small } from "./testing/mirror-scene.ts";
import type { SimSite } from "./testing/two-sites.ts";

/** A mirror costs by its changes: not by the size of its volumes, and nothing while it is idle. */

const lagAt = async (site: SimSite) =>
  (await site.order((api) => api("GET /v1/mirrors/{name}", { name }))).lagSeconds!;

test("an idle mirror writes nothing, and both sites know its lag", async () => {
  for (const mode of sized<MirrorMode[]>({ gate: ["async", "remote-sync"], release: allModes })) {
    const scene = await MirrorScene.begin(mode, {}, small);
    const { bern, oslo, sites } = scene;
    await scene.fill();
    await sites.run(70_000);
    const versions = () => [bern, oslo].map(({ state }) => state.version);
    const before = versions();
    let diskChanges = 0;
    for (const { cluster } of [bern, oslo]) cluster.world.onChange = () => void (diskChanges += 1);
    await sites.run(70_000);
    assert.deepEqual([versions(), diskChanges], [before, 0]);
    for (const site of [bern, oslo]) assert.ok((await lagAt(site)) < 2);
    bern.crash();
    await sites.run(15_000);
    oslo.crash();
    await oslo.restart();
    const lagSeconds = await lagAt(oslo);
    assert.ok(lagSeconds >= 15 && lagSeconds < 30, `${lagSeconds} s`);
  }
});

test("the lag of an idle async mirror counts from its next write", async () => {
  const scene = await MirrorScene.begin("async", { everySeconds: 30 }, small);
  await scene.sites.run(10_000);
  await scene.good("write", 0);
  await scene.sites.run(10_000);
  for (const site of [scene.bern, scene.oslo]) {
    const lagSeconds = await lagAt(site);
    assert.ok(lagSeconds >= 10 && lagSeconds < 12, `${lagSeconds} s`);
  }
  await scene.checkEqual();
});

test("a trickle of mirrored writes begins no garbage collection", async () => {
  const scene = await MirrorScene.begin("remote-sync", {}, small);
  const epochs = () => [scene.bern, scene.oslo].map(({ state }) => state.gcEpoch);
  await scene.sites.run(10_000);
  const before = epochs();
  for (let count = 0; count < 25; count += 1) {
    await scene.good("write", 0);
    await scene.sites.run(1000);
  }
  assert.deepEqual(epochs(), before);
});

test("no kind of resync visits all of a large volume", async (t) => {
  const scene = await MirrorScene.prepare(small);
  const { bern, oslo } = scene;
  const sizeBytes = TiB;
  await bern.order((api) => api("POST /v1/volumes/{name}/resize", { name: "data", sizeBytes }));
  const block = (value: number) => Buffer.alloc(4 * KiB, value);
  const places = [100 * GiB, 300 * GiB + 64 * KiB, 700 * GiB, sizeBytes - 4 * KiB] as const;
  const resyncs = {
    "the first copy": async () => {
      await bern.write("data", places[0], block(1));
      await scene.create("async");
    },
    "after a write": () => bern.write("data", places[3], block(2)),
    "after a restart": async () => {
      scene.dials.isCut = true;
      await bern.unmap("data", places[0], 64 * KiB);
      bern.crash();
      await bern.restart();
      scene.dials.isCut = false;
    },
    "a failback": async () => {
      scene.dials.isCut = true;
      await bern.write("data", places[1], block(3));
      await scene.failOver(oslo, true);
      await oslo.write("data", places[2], block(4));
      scene.dials.isCut = false;
      await scene.demote(bern);
      await scene.failOver(bern, false);
    },
  };
  const looks = t.mock.method(SnapshotMap.prototype, "changes").mock;
  for (const [kind, cause] of Object.entries(resyncs)) {
    looks.resetCalls();
    await cause();
    await scene.untilInSync();
    assert.ok(looks.callCount() < 2000, `${kind}: ${looks.callCount()} of 16,384 runs`);
  }
  for (const site of [bern, oslo]) {
    if (site === oslo) await scene.failOver(oslo, false);
    for (const [at, value] of [0, 0, 4, 2].entries())
      assert.equal((await site.read("data", places[at]!, 4 * KiB))[0], value);
  }
});

test("a resync rests at neither site while hosts wait for it", async (t) => {
  const scene = await MirrorScene.begin("remote-sync", {}, small);
  const steps = t.mock.method(TimeShare.prototype, "run").mock;
  await scene.fill();
  scene.resetConnections();
  await scene.good("write", 0);
  assert.equal(steps.callCount(), 0);
  await scene.set({ compareAll: true });
  await scene.untilInSync();
  assert.ok(steps.callCount() > 0);
});

test("a resync of changes rests at neither site, so that busy hosts cannot outrun it", async (t) => {
  const steps = t.mock.method(TimeShare.prototype, "run").mock;
  for (const mode of ["async", "remote-sync"] as const) {
    const scene = await MirrorScene.begin(mode, {}, small);
    steps.resetCalls();
    scene.dials.isCut = true;
    await scene.bern.write("data", 0, Buffer.alloc(4 * KiB, 1));
    assert.equal(scene.record(scene.bern)!.isProtected, false);
    scene.dials.isCut = false;
    await scene.untilInSync();
    assert.equal(steps.callCount(), 0, mode);
  }
});
