import assert from "node:assert/strict";
import { test } from "node:test";
import { mirrorSettingsDefault } from "../../../brick/cluster/records/mirrors.ts";
import { sendLinkMessage } from "../../../brick/mirror/link/link-messages.ts";
import { faultText, sessionMessage } from "../../../brick/mirror/mirror-session.ts";
import { dataBytesOf, encodeRecord, type RecordHeader } from "../../../brick/mirror/records.ts";
import { encodeRequest } from "../../../brick/mirror/resync-messages.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import {
  askSite,
  callSite,
  describe,
  type Follow,
  type Greeting,
} from "../../../control/mirror/greeting.ts";
import { askedCount } from "../../tiers/run-size.ts";
import type { SimSiteConnection, SiteMessage } from "../platform/sim-site-network.ts";
import { MirrorScene, small } from "./testing/mirror-scene.ts";
import type { SimSite } from "./testing/two-sites.ts";

/**
 * The other site knows the pairing's secret, and may still send anything. A brick that crashes
 * fails the simulation. `ENDISK_TEST_SIZE=20` tries further lies.
 */
const rounds = askedCount ?? 1;
const timeoutSeconds = 2;
/** A session has about this many messages in each direction until its resync is over. */
const stepCount = 6;

const oddValues = [
  0,
  1,
  -1,
  2 ** 48,
  2 ** 53 - 1,
  "",
  "primary",
  "fenced",
  null,
  true,
  false,
  [],
  {},
];

/** Replaces one value somewhere in JSON data. */
function withOddValue(value: unknown, prng: Prng): unknown {
  const keys = typeof value === "object" && value !== null ? Object.keys(value) : [];
  if (keys.length === 0) return prng.pick(oddValues);
  const [copy, key] = [structuredClone(value) as Record<string, unknown>, prng.pick(keys)];
  copy[key] = withOddValue(copy[key], prng);
  return copy;
}

function lieFor({ type, body }: SiteMessage, prng: Prng): SiteMessage {
  if (body.toString("latin1", 0, 2) === '{"') {
    const lie = withOddValue(JSON.parse(body.toString()), prng);
    return { type, body: Buffer.from(JSON.stringify(lie)) };
  }
  const changed = Buffer.from(body);
  changed[prng.between(0, Math.min(body.length, 32) - 1)] = prng.pick([0, 1, 2, 0x80, 0xff]);
  return { type, body: changed };
}

const types = [...Object.values(sessionMessage), 99, 100, 101, 102, 103, 104, 199, 255];

/** What is sent in place of a message. After `silence`, its connection carries nothing more. */
const misdeeds: Record<string, (message: SiteMessage, prng: Prng) => SiteMessage[]> = {
  garbage: ({ type, body }, prng) => [
    { type, body: prng.fill(Buffer.alloc(prng.pick([0, 3, body.length, 100_000]))) },
  ],
  lies: (message, prng) => [lieFor(message, prng)],
  "messages out of turn": ({ body }, prng) => [{ type: prng.pick(types), body }],
  floods: (message) => new Array(20).fill(message),
  silence: () => [],
};

/** Ends the session, and makes the site misbehave at this step of each later one. */
function misbehave(scene: MirrorScene, site: SimSite, misdeed: string, step: number): void {
  const counts = new Map<SimSiteConnection, number>();
  scene.sites.link.tamper = (from, message) => {
    if (from.port.site !== site.name || message.type >= 200) return [message];
    const count = (counts.get(from) ?? 0) + 1;
    counts.set(from, count);
    const isDue = misdeed === "silence" ? count >= step : count === step;
    return isDue ? misdeeds[misdeed]!(message, scene.sites.prng) : [message];
  };
  scene.resetConnections();
}

for (const misdeed of Object.keys(misdeeds)) {
  test(`a secondary's ${misdeed} at any step delays hosts by the timeout at most`, async () => {
    for (let seed = 0; seed < rounds * stepCount; seed += 1) {
      const mode = seed % 2 === Math.floor(seed / stepCount) % 2 ? "remote-sync" : "network-sync";
      const scene = await MirrorScene.begin(mode, { timeoutSeconds }, { ...small, seed });
      await scene.fill();
      const load = scene.startLoad(scene.bern, { hosts: 2, pauseMsMax: 300 });
      misbehave(scene, scene.oslo, misdeed, 1 + (seed % stepCount));
      await scene.sites.run(6000);
      await scene.stopLoad();
      const { longestAnswerMs, counts } = load;
      assert.ok(
        longestAnswerMs < 1000 * timeoutSeconds + 500,
        `seed ${seed}: ${longestAnswerMs} ms`,
      );
      assert.ok(counts.write && !counts.not_primary, `seed ${seed}: ${JSON.stringify(counts)}`);
      scene.sites.link.tamper = null;
      // A secondary that lies about its data has only itself to blame, until all is compared.
      if (misdeed === "lies" || misdeed === "garbage") await scene.set({ compareAll: true });
      await scene.checkEqual(scene.bern, 200_000);
    }
  });

  test(`a primary's ${misdeed} at any step harms no other volume of the secondary`, async () => {
    for (let seed = 0; seed < rounds; seed += 1) {
      const scene = await MirrorScene.begin("local-sync", {}, { ...small, seed });
      const { bern, oslo } = scene;
      const own = Buffer.alloc(grainBytes, 5);
      await oslo.createVolume("own");
      await oslo.write("own", 0, own);
      scene.startLoad(bern, { hosts: 2, pauseMsMax: 200 });
      for (let step = 1; step <= stepCount; step += 1) {
        misbehave(scene, bern, misdeed, step);
        await scene.sites.run(2000);
      }
      assert.ok(own.equals(await oslo.read("own", 0, own.length)));
      assert.equal(scene.record(oslo)?.role, "secondary");
      if (misdeed === "lies" || misdeed === "garbage") continue;
      scene.sites.link.tamper = null;
      await scene.checkEqual(bern, 200_000);
    }
  });
}

test("a site that may not take over cannot stop the primary, whatever it claims", async () => {
  const scene = await MirrorScene.begin("local-sync", {}, small);
  const { bern, oslo, sites } = scene;
  await bern.order((api) => api("POST /v1/sites/{name}/set", { name: "oslo", mayTakeOver: false }));
  const mirror = scene.record(oslo)!;
  const { id, site } = mirror;
  const follow = { ...describe(oslo.state, mirror), isServing: true, fec: null };
  const claims: Greeting[] = [
    { ask: "handOver", id, term: 100 },
    { ask: "release", id, term: 100 },
    { ask: "follow", ...follow, term: 100, session: [100, 1] },
  ];
  const deps = { clock: oslo.node.platform.clock, sites: oslo.node.sites, state: () => oslo.state };
  for (const claim of claims) {
    await sites.complete(askSite(deps, site, claim).catch(faultText));
    await scene.good("write", 0);
  }
  await scene.checkEqual();
});

/** Begins sessions of a made-up mirror, as a primary that runs other software could. */
async function beginImpostor() {
  const scene = await MirrorScene.prepare(small);
  const { bern, sites } = scene;
  const volume = { id: bern.newId(), name: "theirs", sizeBytes: MiB, copies: 1 };
  const asked: Follow = {
    ...{ ask: "follow", id: bern.newId(), name: "db", settings: mirrorSettingsDefault },
    volumes: [{ ...volume, isRemoteSync: false, isEncrypted: false }],
    ...{ term: 1, isServing: true, session: [1, 0], fec: null },
  };
  let count = 0;
  const open = async () => {
    const deps = {
      clock: bern.node.platform.clock,
      sites: bern.node.sites,
      state: () => bern.state,
    };
    const greeting: Follow = { ...asked, session: [1, (count += 1)] };
    const site = Object.keys(bern.state.sites)[0]!;
    const { session, answer } = await sites.complete(callSite(deps, site, greeting, () => {}));
    assert.ok(answer.welcome);
    session.onStreamMessage = () => {};
    return session;
  };
  return { scene, open };
}

test("a record that no primary would send ends the session, and crashes no brick", async () => {
  const { scene, open } = await beginImpostor();
  const usual = { member: 0, offset: 0, lengthBytes: 512, after: 0 };
  const odd = [
    ...[{ member: 1 }, { after: 1 }, { lengthBytes: 0 }, { lengthBytes: 100 }],
    ...[{ offset: 1 }, { offset: MiB }, { offset: 2 ** 53 }, { offset: 2 ** 63 }],
  ];
  const headers: RecordHeader[] = [
    ...(["write", "atomicWrite", "unmap"] as const).flatMap((kind) =>
      odd.map((fields) => ({ kind, ...usual, ...fields })),
    ),
    { ...usual, kind: "unmap", lengthBytes: 2 ** 32 - 512 },
  ];
  for (const header of headers) {
    const session = await open();
    const record = encodeRecord(header, [Buffer.alloc(dataBytesOf(header), 1)]);
    sendLinkMessage(session.send, "data", [0], [record]);
    await scene.sites.run(100);
    // A range of no bytes changes nothing, as in SCSI.
    if (header.lengthBytes > 0) assert.ok(session.endReason, JSON.stringify(header));
  }
});

test("a request that no primary would make ends the session, and crashes no brick", async () => {
  const { scene, open } = await beginImpostor();
  const bodies = [encodeRequest(1, [0]), encodeRequest(0, [2 ** 47]), Buffer.alloc(1)];
  for (const type of [
    sessionMessage.look,
    sessionMessage.hash,
    sessionMessage.skip,
    sessionMessage.greeting,
  ]) {
    for (const body of [...bodies, encodeRequest(0, new Array(129).fill(0))]) {
      const session = await open();
      session.ask(type, body);
      await scene.sites.run(100);
      assert.ok(session.endReason, `${type}: ${body.toString("hex")}`);
    }
  }
  const session = await open();
  const hashes = session.ask(sessionMessage.hash, encodeRequest(0, [3, 3, 0, 15]));
  assert.ok((await scene.sites.complete(hashes())).length > 0, "grains may come in any order");
});
