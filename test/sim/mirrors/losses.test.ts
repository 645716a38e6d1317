import assert from "node:assert/strict";
import { test } from "node:test";
import { presentLosses } from "../../../brick/cluster/losses.ts";
import type { MirrorMode } from "../../../brick/cluster/records/mirrors.ts";
import { sessionMessage } from "../../../brick/mirror/mirror-session.ts";
import { grainBytes, MiB, sectorBytes } from "../../../brick/sizes.ts";
import { sized } from "../../tiers/run-size.ts";
import { rot } from "../testing/bit-flips.ts";
import { MirrorScene, name, small } from "./testing/mirror-scene.ts";
import type { SimSite } from "./testing/two-sites.ts";

/** Lost data at either site never stop a mirror, and status says what is not right. */

const healOptions = { scrubPeriodMs: 2000, scrubBytesPerSecondMin: 64 * MiB };
const grainOf = (text: string) => Buffer.alloc(grainBytes, text);
const isLost = ({ state }: SimSite) => presentLosses(state, state.volumes.data!).length > 0;
const staleAt = ({ state }: SimSite) => state.volumes.data!.stale;
const stateAt = async (site: SimSite) =>
  (await site.call("GET /v1/mirrors/{name}", { name })).state;

/** A mirror whose bookmark has passed these texts, which are in every other grain. */
async function begin(mode: MirrorMode, texts = ["precious"]) {
  const scene = await MirrorScene.prepare({ ...small, healOptions });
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

async function assertHas(scene: MirrorScene, site: SimSite, expected: Buffer, grain = 0) {
  assert.ok(expected.equals(await site.readSnapshot(await scene.snapshot(site), "data", [grain])));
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
  scene.dials.isCut = false;
  await scene.until(() => !scene.record(scene.bern)!.isProtected, 20_000);
  await scene.untilInSync();
  await assertHas(scene, scene.oslo, grainOf(texts[17]!), 34);
});

test("a failover mends what the primary has lost and the secondary has", async () => {
  const scene = await begin("async");
  const { bern, oslo } = scene;
  await lose(scene, bern, "precious");
  await reconnect(scene);
  assert.deepEqual([await stateAt(bern), await stateAt(oslo)], ["damaged", "ok"]);
  await scene.failOver(oslo, false);
  await scene.untilInSync(oslo);
  await assertHas(scene, bern, grainOf("precious"));
});

test("what the primary loses before it is sent stays as it was, and is called stale", async () => {
  for (const mode of ["async", "local-sync"] as const) {
    const scene = await begin(mode);
    const { bern, oslo } = scene;
    scene.dials.isCut = true;
    await bern.write("data", 0, grainOf("never sent"));
    await lose(scene, bern, "never sent");
    await bern.write("data", 0, Buffer.alloc(sectorBytes, 1));
    await scene.fill();
    await reconnect(scene);
    // The mark outlasts a resync in which nothing has changed.
    scene.resetConnections();
    await scene.checkEqual();
    await assertHas(scene, oslo, grainOf("precious").fill(1, 0, sectorBytes));
    assert.match(await oslo.problems(), /^data_stale: volume data .* bytes 512 to 65535:/);
    assert.equal(await stateAt(oslo), "damaged");
    assert.match(await oslo.refusal("POST /v1/mirrors/{name}/failover", { name }), /stale bytes/);
    assert.match(await oslo.refusal("POST /v1/volumes/{name}/trust", { name: "data" }), /follows/);
    await bern.write("data", 0, grainOf("restored"));
    await scene.until(() => staleAt(oslo) === undefined, 70_000);
  }
});

test("stale bytes stay marked through a failover and back, until an operator trusts them", async () => {
  const scene = await begin("async");
  const { bern, oslo } = scene;
  await lose(scene, bern, "precious");
  await scene.set({ compareAll: true });
  await reconnect(scene);
  await scene.demote(bern);
  await scene.failOver(oslo, false);
  await scene.untilInSync(oslo);
  assert.ok(grainOf("precious").equals(await oslo.read("data", 0, grainBytes)));
  for (const site of [bern, oslo]) assert.deepEqual(staleAt(site), [[0, grainBytes]]);
  await oslo.call("POST /v1/volumes/{name}/trust", { name: "data" });
  oslo.crash();
  await oslo.restart();
  await scene.until(() => !staleAt(oslo) && !staleAt(bern));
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

test("a planned failover is given up if its own resync finds lost data", async () => {
  const scene = await begin("async");
  const { bern, oslo } = scene;
  await scene.set({ everySeconds: 3600 });
  await scene.untilInSync();
  await bern.write("data", 0, grainOf("never sent"));
  await rot(bern.cluster, "never sent", [1]);
  // No resync may read the write before a restart has emptied the caches.
  const greetings = scene.holdBack(bern, ({ type }) => type === sessionMessage.greeting);
  await oslo.call("POST /v1/mirrors/{name}/failover", { name });
  await scene.until(() => scene.record(bern)!.role === "fenced");
  bern.crash();
  greetings.drop();
  await bern.restart();
  await scene.until(() => staleAt(oslo) !== undefined);
  await scene.until(() => [bern, oslo].every((site) => scene.record(site)!.task === null), 10_000);
  assert.deepEqual([scene.record(bern)!.role, scene.record(oslo)!.role], ["primary", "secondary"]);
});

test("stale bytes that are trusted before the old primary returns become equal there", async () => {
  const scene = await begin("async");
  const { bern, oslo } = scene;
  scene.dials.isCut = true;
  await bern.write("data", 0, grainOf("never sent"));
  await lose(scene, bern, "never sent");
  await reconnect(scene);
  scene.dials.isCut = true;
  // Equal data at another address bring the lost chunk back.
  await bern.write("data", MiB, grainOf("never sent"));
  await scene.until(() => !isLost(bern));
  await scene.failOver(oslo, true);
  await oslo.call("POST /v1/volumes/{name}/trust", { name: "data" });
  scene.dials.isCut = false;
  await scene.demote(bern);
  await scene.untilInSync(oslo);
  for (const site of [oslo, bern]) await assertHas(scene, site, grainOf("precious"));
});
