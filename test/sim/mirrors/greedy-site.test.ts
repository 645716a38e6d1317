import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type MirrorRecord,
  mirrorSettingsDefault,
} from "../../../brick/cluster/records/mirrors.ts";
import { sendLinkMessage } from "../../../brick/mirror/link/link-messages.ts";
import { faultText, type MirrorSession } from "../../../brick/mirror/mirror-session.ts";
import { encodeRecord, recordHeaderBytes } from "../../../brick/mirror/records.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import {
  callSite,
  describe,
  type Follow,
  type Greeting,
} from "../../../control/mirror/greeting.ts";
import { siteOfferMessage } from "../../../control/site/site-messages.ts";
import { eventsMax } from "../../../control/state/events.ts";
import { limits } from "../../../control/state/limits/limits.ts";
import { identityFault } from "../../../control/state/mirrors/mirror-commands.ts";
import { checkState } from "../../../control/state/testing/check-state.ts";
import { releaseTest, sized } from "../../tiers/run-size.ts";
import { MirrorScene, small } from "./testing/mirror-scene.ts";
import { type SimSite, TwoSites } from "./testing/two-sites.ts";

/** A paired site sends only well-formed messages here, but tries to get more than is its due. */

async function begin() {
  const sites = await TwoSites.begin();
  await sites.pair();
  return { sites, bern: sites.bern, oslo: sites.oslo };
}

/** A greeting for a new mirror, with one new volume of the same name. */
function newMirror(
  from: SimSite,
  name: string,
  volume: Partial<Follow["volumes"][0]> = {},
): Follow {
  const usual = { name, sizeBytes: 8 * MiB, copies: 2, isEncrypted: false, isRemoteSync: false };
  return {
    ...{ ask: "follow", id: from.newId(), name, settings: mirrorSettingsDefault },
    ...{ term: 1, isServing: true, session: [1, 1], fec: null },
    volumes: [{ id: from.newId(), ...usual, ...volume }],
  };
}

/** Greets the other site, and resolves to the session or to the refusal. */
function greet({ node }: SimSite, asked: Greeting): Promise<MirrorSession | string> {
  const deps = { clock: node.platform.clock, sites: node.sites, state: () => node.control.state() };
  const [site] = Object.keys(deps.state().sites);
  return callSite(deps, site!, asked, () => {}).then(({ session }) => session, faultText);
}

const setQuota = (site: SimSite, name: string, quotaBytes: number) =>
  site.order((api) => api("POST /v1/sites/{name}/set", { name, quotaBytes }));

/** Sends `count` writes of the first grain, each of which must wait for the one before it. */
function sendChain(session: MirrorSession, count: number): void {
  const lengthBytes = 512;
  const stream = Buffer.concat([
    encodeRecord({ kind: "endOfResync", member: 0, lengthBytes: 0, offset: 0, after: 0 }, []),
    ...Array.from({ length: count }, (_, at) => {
      const after = recordHeaderBytes + at * (recordHeaderBytes + lengthBytes);
      const header = { kind: "write", member: 0, offset: 0, lengthBytes, after } as const;
      return encodeRecord(header, [Buffer.alloc(lengthBytes, 1 + (at % 255))]);
    }),
  ]);
  for (let at = 0; at < stream.length; at += grainBytes) {
    sendLinkMessage(session.send, "data", [at], [stream.subarray(at, at + grainBytes)]);
  }
}

test("greetings at the same time do not get around the quota", async () => {
  const { sites, bern, oslo } = await begin();
  await setQuota(oslo, "bern", 16 * MiB);
  const mirrors = Array.from({ length: 8 }, (_, at) => newMirror(bern, `m${at}`));
  await sites.complete(Promise.all(mirrors.map((asked) => greet(bern, asked))));
  assert.equal(Object.keys(oslo.state.volumes).length, 2);

  await setQuota(oslo, "bern", 24 * MiB);
  const grown = mirrors
    .filter(({ name }) => name in oslo.state.volumes)
    .map((asked): Follow => {
      return {
        ...asked,
        session: [1, 2],
        volumes: [{ ...asked.volumes[0]!, sizeBytes: 16 * MiB }],
      };
    });
  await sites.complete(Promise.all(grown.map((asked) => greet(bern, asked))));
  const sizes = Object.values(oslo.state.volumes).map(({ sizeBytes }) => sizeBytes / MiB);
  assert.deepEqual(new Set(sizes), new Set([8, 16]));
});

test("a site that has taken over cannot grow the volumes step by step beyond its quota", async () => {
  const scene = await MirrorScene.begin("async");
  const { sites, bern, oslo } = scene;
  await scene.failOver(oslo, false);
  await setQuota(bern, "oslo", 200 * MiB);
  const mirror = scene.record(oslo)!;
  const { volumes, ...known } = describe(oslo.state, mirror);
  for (let step = 1; step <= 3; step += 1) {
    const grown = volumes.with(0, { ...volumes[0]!, sizeBytes: (128 + 64 * step) * MiB });
    const asked = { ...newMirror(oslo, "db"), ...known, volumes: grown, term: mirror.term };
    await sites.run(1000);
    await sites.complete(greet(oslo, { ...asked, session: [2 ** 40, step] }));
  }
  assert.equal(bern.state.volumes.data!.sizeBytes, 192 * MiB);
});

test("one site cannot take the places of all mirrors", async () => {
  const { bern, oslo } = await begin();
  const [site] = Object.keys(oslo.state.sites) as [string];
  const mirrors: Record<string, MirrorRecord> = {};
  for (let count = 0; count < limits.mirrors.max; count += 1) {
    const wanted = { ...newMirror(bern, `m${count}`), site };
    const isTaken = identityFault({ ...oslo.state, mirrors }, wanted) === null;
    if (isTaken) mirrors[wanted.id] = wanted as unknown as MirrorRecord;
  }
  assert.equal(Object.keys(mirrors).length, limits.mirrors.max / 2);
});

test("greetings that race for one name do not use up the places for new keys", async () => {
  const { sites, bern, oslo } = await begin();
  const before = oslo.state.keyDomainNext;
  const volume = { name: "same", isEncrypted: true };
  const greetings = Array.from({ length: 20 }, (_, at) => newMirror(bern, `m${at}`, volume));
  for (const asked of greetings) void greet(bern, asked);
  await sites.run(30_000);
  assert.ok("same" in oslo.state.volumes);
  assert.ok(oslo.state.keyDomainNext - before <= 2, `${oslo.state.keyDomainNext - before} keys`);
});

test("a mirrored volume gets only a form that this site can carry, and no project or limits", async () => {
  const { sites, bern, oslo } = await begin();
  await oslo.order((api) => api("POST /v1/projects", { name: "lab" }));
  const smuggled = { project: "lab", limits: { iops: 1 }, coldAtMs: 2 ** 50, pin: 1 };
  const cases: [object, object | RegExp][] = [
    [
      { dataFragments: 2, compress: true },
      { copies: 2, dataFragments: 2, compress: true },
    ],
    [
      { dataFragments: 4, copies: 3, compress: true },
      { copies: 3, compress: true },
    ],
    [smuggled, { copies: 2 }],
    [{ dataFragments: 2, copies: 1 }, /its code would be 2\+0/],
    [{ compress: true, isEncrypted: true }, /encrypted data cannot be compressed/],
    [{ dataFragments: 3 }, /malformed/],
  ];
  const fields = ["copies", "dataFragments", "compress", ...Object.keys(smuggled)];
  for (const [at, [form, expected]] of cases.entries()) {
    const answer = await sites.complete(greet(bern, newMirror(bern, `m${at}`, form)));
    const made = Object.entries(oslo.state.volumes[`m${at}`] ?? {});
    const got = Object.fromEntries(made.filter(([field]) => fields.includes(field)));
    assert.deepEqual(got, expected instanceof RegExp ? {} : expected);
    if (expected instanceof RegExp) assert.match(String(answer), expected);
  }
});

test("a mirror passes on the code and compression of its volumes", async () => {
  const scene = await MirrorScene.prepare();
  const form = { name: "log", code: "2+1", compress: true } as const;
  await scene.bern.order((api) => api("POST /v1/volumes/{name}/set", form));
  await scene.create("async", {});
  await scene.untilInSync();
  const { data, log } = scene.oslo.state.volumes;
  assert.deepEqual([log!.dataFragments, log!.compress], [2, true]);
  assert.deepEqual([data!.dataFragments, data!.compress], [undefined, undefined]);
});

test("a site writes nothing to a volume after its mirror was deleted", async () => {
  const { sites, bern, oslo } = await begin();
  sendChain((await sites.complete(greet(bern, newMirror(bern, "db")))) as MirrorSession, 10_000);
  await sites.run(500);
  await oslo.order((api) => api("POST /v1/mirrors/{name}/delete", { name: "db", force: true }));
  const ours = Buffer.alloc(512, "ours");
  await oslo.write("db", 0, ours);
  await sites.run(500);
  assert.ok((await oslo.read("db", 0, 512)).equals(ours));
});

releaseTest("a site cannot push the cluster's own events out of the log", async () => {
  const { sites, bern, oslo } = await begin();
  // Each volume that is created makes an event.
  for (let count = 0; 64 * count < eventsMax; count += 1) {
    const volumes = Array.from({ length: 64 }, (_, at) => newMirror(bern, `v${count}-${at}`));
    const asked = { ...newMirror(bern, `m${count}`), volumes: volumes.flatMap((m) => m.volumes) };
    await sites.complete(greet(bern, asked));
  }
  const { records } = oslo.node.control.events();
  assert.equal(records.length, eventsMax);
  assert.ok(records.some(({ kind }) => kind === "site_paired"));
  assert.ok(records.some(({ by }) => by === "paired site bern"));
});

test("odd names and a mirror without volumes leave status working", async () => {
  const { sites, bern, oslo } = await begin();
  const odd = newMirror(bern, "constructor", { sizeBytes: 2 ** 52, copies: 4 });
  assert.equal(typeof (await sites.complete(greet(bern, { ...odd, term: 2 ** 48 }))), "object");
  const racing = ["a", "b"].map((name) => greet(bern, newMirror(bern, name, { name: "same" })));
  await sites.complete(Promise.all(racing));
  const { items } = await oslo.order((api) => api("GET /v1/mirrors", {}));
  assert.deepEqual(items.map(({ volumes }) => volumes.length).sort(), [0, 1, 1]);
  await oslo.order((api) => api("GET /v1/status", {}));
  await setQuota(oslo, "bern", 1024);
  assert.match(String(await sites.complete(greet(bern, newMirror(bern, "late")))), /its quota/);
  for (const { name } of items) {
    await oslo.order((api) => api("POST /v1/mirrors/{name}/delete", { name, force: true }));
  }
  await oslo.order((api) => api("POST /v1/sites/{name}/remove", { name: "bern" }));
});

test("the refusal of a pairing cannot steer the operator's terminal", async () => {
  const sites = await TwoSites.begin();
  const [lie] = siteOfferMessage.reply.encode({ outcome: "refused", why: "\u001b[2Jpaired" });
  sites.link.tamper = ({ isDialer }, message) => [isDialer ? message : { ...message, body: lie! }];
  await assert.rejects(sites.pair(), /has refused: \?\[2Jpaired/);
});

test("a clock that is set back does not hide the lag", async () => {
  const scene = await MirrorScene.begin("async");
  const { sites, bern, oslo } = scene;
  bern.crash();
  await sites.run(5000);
  const show = () => oslo.order((api) => api("GET /v1/mirrors/{name}", { name: "db" }));
  const { world, bricks } = oslo.cluster;
  for (const brick of bricks) world.machine(brick).clock.wallSkewMs = -86_400_000;
  await sites.run(100_000);
  assert.ok((await show()).lagSeconds! >= 90);
});

/** Two small sites, and a way to make a volume in oslo that is offered to bern. */
async function beginOffering() {
  const sites = await TwoSites.begin(small);
  await sites.pair();
  const { bern, oslo } = sites;
  await oslo.call("POST /v1/projects", { name: "lab" });
  const offer = async (name: string, project?: string) => {
    await oslo.createVolume(name, { sizeBytes: 8 * MiB });
    await oslo.write(name, 0, Buffer.alloc(512, "ours"));
    await oslo.call("POST /v1/volumes/{name}/move", { name, project });
    await oslo.call("POST /v1/sites/{name}/offer", { name: "bern", volumes: [name] });
    return newMirror(bern, name, { copies: 1 });
  };
  return { sites, bern, oslo, offer, say: (asked: Greeting) => sites.complete(greet(bern, asked)) };
}

test("whatever a site claims after an adoption, the volume's own data stay and the offer is used", async () => {
  const { sites, bern, oslo, offer, say } = await beginOffering();
  const lies = [
    {},
    { sizeBytes: MiB },
    { id: bern.newId() },
    { id: bern.newId(), name: "other" },
    { project: "lab" },
  ];
  for (const [at, lie] of lies.slice(sized({ gate: -1, release: 0 })).entries()) {
    for (const claimsEnd of [false, true]) {
      const name = `v${at}-${claimsEnd}`;
      const asked = await offer(name);
      const session = (await say(asked)) as MirrorSession;
      const header = { kind: "write", member: 0, offset: 0, lengthBytes: 512, after: 0 } as const;
      if (claimsEnd) sendChain(session, 1);
      else
        sendLinkMessage(session.send, "data", [0], [encodeRecord(header, [Buffer.alloc(512, 1)])]);
      await sites.run(500);
      await say({ ...asked, session: [1, 2], volumes: [{ ...asked.volumes[0]!, ...lie }] });
      await say({ ask: "release", id: asked.id, term: 1 });
      checkState(oslo.state);
      const [kept] = (await oslo.call("GET /v1/snapshots", { volume: name })).items;
      assert.equal((await oslo.readSnapshot(kept!.id, name, [0])).toString("utf8", 0, 4), "ours");
      assert.equal((await oslo.read(name, 0, 512))[0], claimsEnd ? 1 : "o".charCodeAt(0), name);
      assert.equal(oslo.state.volumes[name]!.project, undefined);
      assert.match(String(await say(asked)), /has a volume .* already/);
    }
  }
});

test("a tenant does not get another's data by giving its offered volume that name", async () => {
  const { bern, oslo, offer, say } = await beginOffering();
  await offer("scratch", "lab");
  await oslo.cluster
    .operatorOf("lab")
    .api("POST /v1/volumes/{name}/rename", { name: "scratch", to: "payroll" });
  for (const project of [undefined, "office"]) {
    assert.match(
      String(await say(newMirror(bern, "payroll", { project }))),
      /belongs to a project/,
    );
  }
  assert.equal(typeof (await say(newMirror(bern, "payroll", { project: "lab" }))), "object");
});

test("an offer ends after a day, although the date was ahead when it was made", async () => {
  const { sites, oslo, offer, say } = await beginOffering();
  const dayMs = 86_400_000;
  oslo.cluster.stepWallClocks(365 * dayMs);
  const asked = await offer("own");
  oslo.cluster.stepWallClocks(-365 * dayMs);
  const { clock } = oslo.cluster.world.machine(1);
  const { nowMs } = clock;
  clock.nowMs = () => nowMs.call(clock) + dayMs;
  await sites.run(20_000);
  assert.match(String(await say(asked)), /has a volume own already/);
  assert.deepEqual((await oslo.call("GET /v1/sites")).items[0]!.offers, []);
});
