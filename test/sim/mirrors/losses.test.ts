import assert from "node:assert/strict";
import { test } from "node:test";
import { presentLosses } from "../../../brick/cluster/losses.ts";
import type { MirrorMode } from "../../../brick/cluster/records/mirrors.ts";
import { sessionMessage } from "../../../brick/mirror/mirror-session.ts";
import { grainBytes, MiB, sectorBytes } from "../../../brick/sizes.ts";
import { checkState } from "../../../control/state/testing/check-state.ts";
import { sized } from "../../tiers/run-size.ts";
import { rot } from "../testing/bit-flips.ts";
import { assertHas, beginAtLargeSite, grainOf, keptAt, large, loseMap } from "./testing/losses.ts";
import { MirrorScene, name, small } from "./testing/mirror-scene.ts";
import type { SimSite } from "./testing/two-sites.ts";

/** Lost data at either site never stop a mirror, and status says what is not right. */

const healOptions = { scrubPeriodMs: 2000, scrubBytesPerSecondMin: 64 * MiB };
const isLost = ({ state }: SimSite) => presentLosses(state, state.volumes.data!).length > 0;
const stateAt = async (site: SimSite) =>
  (await site.call("GET /v1/mirrors/{name}", { name })).state;

/** A mirror whose bookmark has passed these texts, which are in every other grain. */
async function begin(mode: MirrorMode, texts = ["precious"], oslo = {}) {
  const scene = await MirrorScene.prepare({ ...small, healOptions, oslo });
  for (const [at, text] of texts.entries())
    await scene.bern.write("data", 2 * at * grainBytes, grainOf(text));
  await scene.create(mode, mode === "remote-sync" ? { strict: true } : {});
  await scene.untilInSync();
  return scene;
}

/** Damages the only copies, and empties the caches. The link stays cut until the loss is known. */
async function lose(scene: MirrorScene, site: SimSite, ...texts: string[]) {
  scene.dials.isCut = true;
  for (const text of texts) await rot(site.cluster, text, [1]);
  site.crash();
  await site.restart();
  await scene.until(() => isLost(site));
}

async function reconnect(scene: MirrorScene) {
  scene.dials.isCut = false;
  await scene.untilInSync();
}

/** What a host gets from these sectors: the first byte of each, or the fault. */
async function sectorsAt(site: SimSite, sectors: number[], volume = "data") {
  const got: (number | string)[] = [];
  for (const sector of sectors) {
    const read = (await site.run(({ volumes }) =>
      volumes.open(volume)!.read(sector * sectorBytes, sectorBytes),
    ))!;
    got.push(read.ok ? read.buffers[0]![0]! : read.fault.code);
  }
  return got;
}

const writeSector = (site: SimSite, sector: number) =>
  site.write("data", sector * sectorBytes, Buffer.alloc(sectorBytes, 1));

/** The primary overwrites the first grain, and loses it while the link is cut. */
async function loseUnsent(scene: MirrorScene) {
  scene.dials.isCut = true;
  await scene.bern.write("data", 0, grainOf("never sent"));
  await lose(scene, scene.bern, "never sent");
}

test("a grain that the secondary has lost differs, and is sent", async () => {
  const scene = await begin("async");
  await lose(scene, scene.oslo, "precious");
  await scene.bern.write("data", 0, Buffer.alloc(sectorBytes * 8));
  await reconnect(scene);
  await assertHas(scene, scene.oslo, grainOf("precious").fill(0, 0, sectorBytes * 8));
});

test("the secondary of an idle mirror asks for what it has lost", async () => {
  for (const mode of sized<MirrorMode[]>({ gate: ["async"], release: ["async", "remote-sync"] })) {
    const scene = await begin(mode);
    const { bern, oslo } = scene;
    const { revision } = scene.record(bern)!;
    await rot(oslo.cluster, "precious", [1]);
    await scene.until(() => isLost(oslo));
    await scene.until(() => !isLost(oslo), 20_000);
    await assertHas(scene, oslo, grainOf("precious"));
    assert.deepEqual([await oslo.problems(), scene.record(bern)!.revision], ["", revision]);
  }
});

test("after more losses than can be listed all is compared, and hosts do not wait for that", async () => {
  const texts = Array.from({ length: 18 }, (_, at) => `precious ${at}.`);
  const scene = await begin("remote-sync", texts);
  await lose(scene, scene.oslo, ...texts);
  await scene.sites.run(10_000);
  const looks = scene.holdBack(scene.bern, ({ type }) => type === sessionMessage.look);
  scene.dials.isCut = false;
  await scene.until(() => looks.count() > 0, 20_000);
  await scene.good("write", 0);
  assert.match(
    await scene.bern.problems(),
    /unprotected, although it is strict: .* secondary says that it has lost/,
  );
  looks.release();
  await scene.untilInSync();
  assert.equal(await stateAt(scene.bern), "ok");
  await assertHas(scene, scene.oslo, grainOf(texts[17]!), 34);
});

test("a failover mends what the primary has lost and the secondary has", async () => {
  const scene = await begin("async");
  const { bern, oslo } = scene;
  await lose(scene, bern, "precious");
  await reconnect(scene);
  assert.deepEqual([await stateAt(bern), await stateAt(oslo)], ["damaged", "ok"]);
  await assert.rejects(
    bern.call("POST /v1/mirrors/{name}/set", { name, compareAll: true }),
    /volume data has lost data.*endisk mirror failover/,
  );
  await scene.failOver(oslo, false);
  await scene.untilInSync(oslo);
  await assertHas(scene, bern, grainOf("precious"));
});

test("what the primary loses before it is sent is lost for all readers of the secondary, until it is overwritten", async () => {
  const scene = await begin("async");
  const { bern, oslo } = scene;
  await loseUnsent(scene);
  await writeSector(bern, 0);
  await scene.fill();
  await reconnect(scene);
  await scene.until(() => isLost(oslo), 2000);
  assert.match(await oslo.problems(), /^data_lost: volume data .* bytes 512 to 65535/);
  const { round } = oslo.state.lossChecks!;
  await writeSector(bern, 1);
  await scene.checkEqual();
  assert.deepEqual([keptAt(oslo).length, oslo.state.lossChecks!.round], [1, round]);
  assert.deepEqual(await oslo.readSnapshot(keptAt(oslo)[0]!.id, "data", [0]), grainOf("precious"));
  assert.match(JSON.stringify(await oslo.call("GET /v1/events")), /before-loss-\w+ keeps/);
  const snapshot = await scene.snapshot(oslo);
  const asBackup = oslo.node.volumes.openSnapshot({
    snapshot,
    volume: oslo.state.volumes.data!.uuid,
    older: "",
  })!;
  await assert.rejects(scene.sites.complete(asBackup.read([0])), { code: "lost" });
  await oslo.call("POST /v1/volumes/{name}/clone", {
    name: "data",
    as: "drill",
    snapshot: `s${snapshot}`,
  });
  oslo.crash();
  await oslo.restart();
  await scene.failOver(oslo, false);
  await writeSector(oslo, 2);
  assert.deepEqual(await sectorsAt(oslo, [1, 2, 3, 127, 128]), [1, 1, "lost", "lost", 0]);
  assert.deepEqual(await sectorsAt(oslo, [1, 2], "drill"), [1, "lost"]);
  await oslo.unmap("data", 0, grainBytes);
  await scene.until(() => !isLost(oslo) && !isLost(bern));
});

test("no mark covers what a host writes during the resync", async () => {
  const scene = await begin("local-sync");
  const { bern, oslo } = scene;
  await loseUnsent(scene);
  const looks = scene.holdBack(bern, ({ type }) => type === sessionMessage.look);
  scene.dials.isCut = false;
  await scene.until(() => looks.count() > 0);
  await writeSector(bern, 9);
  looks.release();
  await scene.until(() => scene.record(oslo)!.isConsistent);
  scene.dials.isCut = true;
  await scene.failOver(oslo, true);
  assert.deepEqual(await sectorsAt(oslo, [8, 9, 10]), ["lost", 1, "lost"]);
});

test("a secondary that asks for everything keeps the good bytes that the primary has lost", async () => {
  const texts = Array.from({ length: 18 }, (_, at) => `precious ${at}.`);
  const scene = await begin("async", texts);
  await lose(scene, scene.oslo, ...texts.slice(1));
  await lose(scene, scene.bern, texts[0]!);
  await scene.sites.run(10_000);
  await reconnect(scene);
  for (const at of [0, 17]) await assertHas(scene, scene.oslo, grainOf(texts[at]!), 2 * at);
});

test("a primary can make the secondary keep only a few snapshots", async () => {
  const texts = Array.from({ length: 5 }, (_, at) => `precious ${at}.`);
  const scene = await begin("async", texts);
  await lose(scene, scene.bern, ...texts);
  for (const at of texts.keys()) {
    await writeSector(scene.bern, (2 * at * grainBytes) / sectorBytes);
    await reconnect(scene);
  }
  assert.equal(keptAt(scene.oslo).length, 4);
  checkState(scene.oslo.state);
});

test("marks hold up no drain at the secondary, and need no brick to be read", async () => {
  const scene = await begin("async", ["precious"], { bricks: 4 });
  const { oslo } = scene;
  await loseUnsent(scene);
  await reconnect(scene);
  await oslo.call("POST /v1/bricks/{number}/drain", { number: 4 });
  await scene.until(() => !oslo.state.bricks[4]?.moving, 60_000);
  await scene.failOver(oslo, false);
  await oslo.cluster.takeDown(3);
  assert.deepEqual(await sectorsAt(oslo, [0]), ["lost"]);
});

test("a mirror goes on, and goes idle, when both sites have lost the same data", async () => {
  const scene = await begin("local-sync");
  const { bern, oslo, sites } = scene;
  for (const site of [bern, oslo]) await lose(scene, site, "precious");
  await scene.fill();
  await reconnect(scene);
  await sites.run(20_000);
  const { session } = scene.record(oslo)!;
  await sites.run(20_000);
  assert.deepEqual(scene.record(oslo)!.session, session);
  await scene.checkEqual();
});

test("marks end when the primary finds its data again", async () => {
  const scene = await begin("async");
  const { bern, oslo } = scene;
  await loseUnsent(scene);
  await reconnect(scene);
  await scene.sites.run(15_000);
  assert.ok(isLost(oslo));
  // Equal data at another address bring the lost chunk back.
  await bern.write("data", MiB, grainOf("never sent"));
  await scene.until(() => !isLost(oslo), 30_000);
  await assertHas(scene, oslo, grainOf("never sent"));
});

test("a copy that has lost its map is made anew, and the hosts of a strict mirror go on", async () => {
  const scene = await MirrorScene.begin("remote-sync", { strict: true }, { ...small, oslo: large });
  const { bern, oslo } = scene;
  await oslo.call("POST /v1/sites/{name}/set", { name: "bern", quotaBytes: 136 * MiB });
  await scene.fill();
  const looks = scene.holdBack(bern, ({ type }) => type === sessionMessage.look);
  await loseMap(oslo, () => scene.issue("write", 0));
  await scene.until(() => looks.count() > 0, 30_000);
  await scene.good("write", 0);
  looks.release();
  await scene.checkEqual();
  assert.match(await oslo.problems(), /data_lost: volume data-lost-/);
  assert.match(JSON.stringify(await oslo.call("GET /v1/events")), /mirror_copy_lost/);
});

test("a primary that has lost its map leaves the secondary whole, and gets all back from it", async () => {
  const scene = await MirrorScene.prepare({ ...large, oslo: small });
  const { bern, oslo } = scene;
  // A clone has the shards of its source, so no volume of the mirror is left.
  await bern.cluster.destroyVolume("log");
  await bern.call("POST /v1/volumes/{name}/clone", { name: "data", as: "log" });
  await scene.create("async");
  await scene.fill();
  await scene.untilInSync();
  await loseMap(bern);
  scene.resetConnections();
  await scene.until(() => /failover --force/.test(scene.report(bern)?.fault ?? ""), 30_000);
  await scene.failOver(oslo, true);
  await scene.demote(bern);
  await scene.checkEqual(oslo, 30_000);
});

test("a strict mirror goes on without a volume whose map the primary has lost, and the secondary keeps that", async () => {
  const scene = await beginAtLargeSite("remote-sync");
  const { bern, oslo } = scene;
  await loseMap(bern, async () => {
    scene.resetConnections();
    await scene.until(() => !scene.record(oslo)!.isConsistent);
    assert.equal(scene.record(bern)!.members.length, 2, "the bricks may come back");
  });
  assert.equal(scene.record(bern)!.members.length, 1);
  await bern.write("log", 0, grainOf("newer"));
  assert.ok(scene.record(bern)!.isProtected);
  assert.match(JSON.stringify(await bern.call("GET /v1/status")), /other site keeps a copy/);
  assert.match(await oslo.problems(), /^mirror_last_copy: volume data /);
  for (const site of [bern, oslo])
    assert.match(JSON.stringify(await site.call("GET /v1/events")), /goes on without volume data/);
  const again = await bern.refusal("POST /v1/mirrors/{name}/set", { name, add: ["data"] });
  assert.match(again, /without a part of its address map/);
  assert.deepEqual(await oslo.readSnapshot(keptAt(oslo)[0]!.id, "log", [0]), grainOf("common"));

  await oslo.call("POST /v1/mirrors/{name}/failover", { name });
  await scene.untilInSync(oslo);
  assert.deepEqual(await oslo.read("log", 0, grainBytes), grainOf("newer"));
  await scene.set({ add: ["data"] }, oslo);
  await scene.untilInSync(oslo);
  await assertHas(scene, bern, grainOf("common"));
  assert.equal(await oslo.problems(), "");
  for (const { state } of [bern, oslo]) checkState(state);
});
