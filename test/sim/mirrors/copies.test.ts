import assert from "node:assert/strict";
import { test } from "node:test";
import { volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { uuidsOf } from "../../../brick/cluster/records/mirrors.ts";
import { faultText, sessionMessage } from "../../../brick/mirror/mirror-session.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { askSite, describe, type Follow } from "../../../control/mirror/greeting.ts";
import { checkState } from "../../../control/state/testing/check-state.ts";
import { sized } from "../../tiers/run-size.ts";
import { MirrorScene, name, small } from "./testing/mirror-scene.ts";
import type { SimSite } from "./testing/two-sites.ts";

/** The secondary's volumes are what their names say, and become so only with its consent. */

const rename = "POST /v1/volumes/{name}/rename";
const label = "POST /v1/volumes/{name}/label";
const move = "POST /v1/volumes/{name}/move";
const offer = "POST /v1/sites/{name}/offer";
const remove = "POST /v1/mirrors/{name}/delete";
const hourly = { everySeconds: 3600 };

function namesAt(scene: MirrorScene, site: SimSite): string {
  return uuidsOf(scene.record(site)!)
    .map((uuid) => volumeByUuid(site.state, uuid)!.name)
    .join(" ");
}

async function untilNamed(scene: MirrorScene, names: string): Promise<void> {
  await scene.until(() => namesAt(scene, scene.oslo) === names, 20_000);
  await scene.sites.run(2000);
  for (const site of [scene.bern, scene.oslo]) assert.equal(await site.problems(), "");
}

test("renames follow to the secondary at once, also swaps, and free the name there", async () => {
  for (const mode of ["async", "remote-sync"] as const) {
    const scene = await MirrorScene.begin(mode, mode === "async" ? hourly : {}, small);
    const { bern, oslo } = scene;
    await scene.good("write", 0);
    await bern.call(rename, { name: "data", to: "old" });
    await untilNamed(scene, "old log");
    scene.dials.isCut = true;
    for (const [name, to] of [
      ["old", "x"],
      ["log", "old"],
      ["x", "log"],
    ] as const)
      await bern.call(rename, { name, to });
    assert.match(await bern.problems(), /mirror_names_differ: .* log is old there/);
    scene.dials.isCut = false;
    await untilNamed(scene, "log old");
    await bern.call(rename, { name: "log", to: "broken" });
    await bern.createVolume("log");
    await scene.set({ add: ["log"] });
    await untilNamed(scene, "broken old log");
    assert.match(await oslo.refusal(rename, { name: "log", to: "mine" }), /follows the primary/);
  }
});

test("both sites report a name that cannot follow, until it can", async () => {
  const scene = await MirrorScene.begin("async", hourly, small);
  const { bern, oslo, sites } = scene;
  const own = await oslo.createVolume("taken");
  await bern.call(rename, { name: "data", to: "taken" });
  await bern.call(rename, { name: "log", to: "data" });
  await sites.run(7000);
  assert.deepEqual([namesAt(scene, oslo), oslo.state.volumes.taken!.uuid], ["data log", own]);
  assert.match(await bern.problems(), /^mirror_names_differ: .* taken is data there/);
  assert.match(await oslo.problems(), /^mirror_names_differ: .* data is taken there/);
  await oslo.logIn("log");
  await oslo.call(rename, { name: "taken", to: "aside" });
  await sites.run(7000);
  assert.equal(namesAt(scene, oslo), "taken log");
  await oslo.logIn();
  await untilNamed(scene, "taken data");
});

test("a volume cannot join while a host keeps its name taken at the secondary", async () => {
  const scene = await MirrorScene.begin("async", {}, small);
  const { bern, oslo } = scene;
  await oslo.logIn("log");
  await bern.call(rename, { name: "log", to: "old" });
  await bern.createVolume("log");
  const why = await bern.refusal("POST /v1/mirrors/{name}/set", { name, add: ["log"] });
  assert.match(why, /its volume log cannot take its new name yet/);
  await scene.good("write", 0);
  await scene.untilInSync();
});

test("labels follow, and a project only while it is open to the site", async () => {
  const scene = await MirrorScene.prepare(small);
  const { bern, oslo, sites } = scene;
  const assertCopy = async (project: string | undefined, labels: object) => {
    await sites.run(7000);
    const { data } = oslo.state.volumes;
    assert.deepEqual([data?.project, data?.labels], [project, labels]);
  };
  for (const site of [bern, oslo]) await site.call("POST /v1/projects", { name: "lab" });
  await bern.call(move, { name: "data", project: "lab" });
  await bern.call(label, { name: "data", set: { team: "w\u00e9b\n", "csi/request": "1" } });
  await scene.create("async", hourly);
  await assertCopy(undefined, { team: "w\u00e9b\n" });
  assert.match(await oslo.problems(), /^mirror_projects_differ: .* data is in lab there/);
  await oslo.call("POST /v1/sites/{name}/set", { name: "bern", projects: ["lab"] });
  await bern.call(label, { name: "data", set: { tier: "1" }, remove: ["team"] });
  await assertCopy("lab", { tier: "1" });
  assert.match(await oslo.refusal(label, { name: "data", set: { a: "1" } }), /follows the primary/);
  assert.match(await oslo.refusal(move, { name: "data" }), /follows the primary/);
  await oslo.call("POST /v1/sites/{name}/set", { name: "bern", projects: [] });
  await bern.call(label, { name: "data", set: { tier: "2" } });
  await bern.call(rename, { name: "data", to: "pvc-1" });
  await assertCopy("lab", { tier: "1" });
});

const endings: Record<string, (scene: MirrorScene) => Promise<unknown>> = {
  "the mirror is deleted": ({ bern }) => bern.call(remove, { name }),
  "the volume is removed": (scene) => scene.set({ remove: ["third"] }),
  "the sites are unpaired": async ({ oslo, dials }) => {
    dials.isCut = true;
    await oslo.call(remove, { name, force: true });
    await oslo.call("POST /v1/sites/{name}/remove", { name: "bern" });
  },
  "a failover is forced": async (scene) => {
    await scene.failOver(scene.oslo, true);
    await scene.demote(scene.bern);
    await scene.untilInSync(scene.oslo);
  },
};

test("no half of a copy is left, however its mirroring ends", async () => {
  for (const [ending, end] of Object.entries(endings)) {
    for (const isAdopted of [false, true]) {
      const scene = await MirrorScene.begin("async", {}, small);
      const { bern, oslo, sites } = scene;
      const fill = async (site: SimSite) => {
        const bytes = sites.prng.fill(Buffer.alloc(2 * MiB));
        await site.createVolume("third");
        await site.write("third", 0, bytes);
        return async () => assert.ok(bytes.equals(await site.read("third", 0, bytes.length)));
      };
      const checks = [await fill(bern), ...(isAdopted ? [await fill(oslo)] : [])];
      // The volume joins during a resync, so the recovery snapshot lacks it.
      const looks = scene.holdBack(bern, ({ type }) => type === sessionMessage.look);
      await scene.good("write", 0);
      await scene.until(() => looks.count() > 0);
      looks.drop();
      if (isAdopted) await oslo.call(offer, { name: "bern", volumes: ["third"] });
      await scene.set({ add: ["third"], bytesPerSecondMax: 256 * KiB });
      await scene.until(() => (scene.report(oslo)?.link.streamBytes ?? 0) >= MiB);
      await end(scene);
      await scene.until(() => scene.record(oslo)?.members.length !== 3);
      checkState(oslo.state);
      assert.equal(Object.keys(oslo.state.volumes).length, isAdopted ? 3 : 2, ending);
      for (const { isIncomplete } of Object.values(oslo.state.deleted)) assert.ok(isIncomplete);
      if (Object.keys(oslo.state.deleted).length > 0) {
        await oslo.call("POST /v1/deleted-volumes/{volume}/restore", { volume: "third" });
        assert.match(await oslo.problems(), /data_incomplete: volume third/);
      }
      for (const check of checks) await check();
      assert.match(JSON.stringify(await oslo.call("GET /v1/events")), /mirror_copy_removed/);
    }
  }
});

test("a volume that leaves and is adopted again during one resync keeps its own data", async () => {
  const scene = await MirrorScene.begin("async", {}, small);
  const { bern, oslo } = scene;
  const looks = scene.holdBack(bern, ({ type }) => type === sessionMessage.look);
  await scene.good("write", 0);
  await scene.until(() => looks.count() > 0);
  await scene.set({ remove: ["log"] });
  await scene.until(() => scene.record(oslo)!.members.length === 1);
  await oslo.write("log", 0, Buffer.alloc(4 * KiB, 9));
  await oslo.call(offer, { name: "bern", volumes: ["log"] });
  // So the next resync does not begin, and keeps no snapshot of the adopted volume.
  const fault = { code: "not_now", message: "held back" } as const;
  for (const { control } of oslo.awake) {
    const submit = control.submit.bind(control);
    control.submit = async (...args) =>
      args[0].type === "beginResync" ? { ok: false, fault } : submit(...args);
  }
  await scene.set({ add: ["log"] });
  await scene.until(() => scene.record(oslo)!.members.length === 2);
  scene.dials.isCut = true;
  await oslo.call(remove, { name, force: true });
  assert.equal((await oslo.read("log", 0, 4 * KiB))[0], 9);
});

test("a mirror adopts offered copies, sends only what differs, and keeps what they had", async () => {
  const scene = await MirrorScene.begin("async");
  const { bern, oslo } = scene;
  await scene.fill();
  await scene.untilInSync();
  await bern.call(remove, { name });
  await scene.until(() => !scene.record(bern));
  for (const [volume, brick] of [
    ["data", 2],
    ["log", 3],
  ] as const)
    assert.ok((await oslo.run(({ volumes }) => volumes.open(volume)!.moveTo(brick)))?.ok);
  await scene.good("write", 0);
  await oslo.write("log", 0, Buffer.alloc(4 * KiB, 9));
  await oslo.call("POST /v1/sites/{name}/set", { name: "bern", quotaBytes: 136 * MiB });
  await oslo.call(offer, { name: "bern", volumes: ["data", "log"] });
  const beforeBytes = scene.sentBytes(bern);
  await scene.create("async");
  await scene.checkEqual();
  assert.ok(scene.sentBytes(bern) - beforeBytes < 16 * KiB);
  const [kept] = (await oslo.call("GET /v1/snapshots", { volume: "log" })).items;
  assert.match(kept!.name, /^before-adoption-/);
  assert.equal((await oslo.readSnapshot(kept!.id, "log", [0]))[0], 9);
  assert.deepEqual((await oslo.call("GET /v1/sites")).items[0]!.offers, []);
});

test("a site gets no volume that is not offered to it, in use, or unfit", async () => {
  const scene = await MirrorScene.begin("async", {}, small);
  const { bern, oslo, sites } = scene;
  await oslo.createVolume("own");
  const mirror = scene.record(bern)!;
  const described = describe(bern.state, mirror);
  const claim = async (change: object = {}) => {
    const asked: Follow = {
      ...{ ...described, ask: "follow", id: bern.newId(), name: "theft" },
      ...{ term: 1, isServing: true, session: [1, 1], fec: null },
      volumes: [{ ...described.volumes[0]!, name: "own", ...change }],
    };
    const deps = {
      clock: bern.node.platform.clock,
      sites: bern.node.sites,
      state: () => bern.state,
    };
    return String(await sites.complete(askSite(deps, mirror.site, asked).catch(faultText)));
  };
  const own = { name: "bern", volumes: ["own"] };
  assert.match(await claim(), /has a volume own already.*site offer/);
  await oslo.call(offer, own);
  assert.match(await claim({ sizeBytes: MiB }), /has 128MiB, and the primary's only 1MiB/);
  assert.match(await claim({ isEncrypted: true }), /is not encrypted/);
  await oslo.logIn("own");
  assert.match(await claim(), /used by iqn/);
  assert.match(await oslo.refusal(offer, own), /used by iqn/);
  await oslo.logIn();
  await oslo.call(offer, { ...own, withdraw: true });
  assert.match(await claim(), /has a volume own already/);
  await oslo.call(offer, own);
  oslo.cluster.world.machine(1).clock.wallSkewMs = 25 * 3_600_000;
  assert.match(await claim(), /has a volume own already/);
  assert.deepEqual(Object.keys(oslo.state.mirrors), [mirror.id]);
});

test("more copies follow to the secondary, fewer do not, and its own choice stays", async () => {
  const scene = await MirrorScene.begin("async", hourly, small);
  const { bern, oslo, sites } = scene;
  const copiesAfter = async (site: SimSite, copies: number) => {
    await site.call("POST /v1/volumes/{name}/set", { name: "data", copies });
    await sites.run(7000);
    return oslo.state.volumes.data!.copies;
  };
  const { copies } = oslo.state.volumes.data!;
  assert.equal(await copiesAfter(bern, copies + 1), copies + 1);
  assert.equal(await copiesAfter(bern, copies), copies + 1);
  assert.equal(await copiesAfter(oslo, 1), 1);
  await bern.call(rename, { name: "log", to: "old" });
  await scene.until(() => "old" in oslo.state.volumes, 20_000);
  assert.equal(oslo.state.volumes.data!.copies, 1);
});

test("a change of compression or code follows once, and the secondary's own choice stays", async () => {
  const size = sized({ gate: { bricks: 1, copies: 1 }, release: { bricks: 3, copies: 2 } });
  const { bern, oslo, sites } = await MirrorScene.begin("async", hourly, size);
  const formAfter = async (site: SimSite, form: { compress?: boolean; code?: "2+1" | "off" }) => {
    await site.call("POST /v1/volumes/{name}/set", { name: "data", ...form });
    await sites.run(7000);
    const { compress, dataFragments } = oslo.state.volumes.data!;
    return [compress, dataFragments];
  };
  assert.deepEqual(await formAfter(bern, { compress: true }), [true, undefined]);
  assert.deepEqual(await formAfter(oslo, { compress: false }), [undefined, undefined]);
  // A code needs three bricks.
  if (size.bricks < 3) return;
  assert.deepEqual(await formAfter(bern, { code: "2+1" }), [undefined, 2]);
  assert.deepEqual(await formAfter(bern, { code: "off" }), [undefined, undefined]);
});
