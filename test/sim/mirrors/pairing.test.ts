import assert from "node:assert/strict";
import { test } from "node:test";
import { isRotating, secretOf } from "../../../brick/cluster/records/secret-record.ts";
import { siteAddressesMax } from "../../../brick/cluster/records/sites.ts";
import type { SiteConnection } from "../../../brick/platform/site-network.ts";
import {
  askOnce,
  siteGreetingMessage,
  siteOfferMessage,
} from "../../../control/site/site-messages.ts";
import { parseSiteToken, siteTokenText } from "../../../control/site/site-token.ts";
import { sized } from "../../tiers/run-size.ts";
import { apiAt } from "../testing/sim-api.ts";
import { beginOperating } from "../verbs/operator.ts";
import { type SimSite, TwoSites } from "./testing/two-sites.ts";

async function begin(seed = 1, bricks = 2) {
  const sites = await TwoSites.begin({ seed, bricks });
  await sites.run(1500);
  return { sites, bern: sites.bern, oslo: sites.oslo };
}

async function tokenOf(site: SimSite, fields: { name?: string; minutes?: number } = {}) {
  return (await site.order((api) => api("POST /v1/site-tokens", fields))).token;
}

/** Runs `site add`, and returns "ok" or the error's message. */
async function add(site: SimSite, name: string, token: string): Promise<string> {
  const reply = await site.ask((api) => api("POST /v1/sites", { name, token }));
  return reply.ok ? "ok" : reply.fault.message;
}

async function list(site: SimSite) {
  return (await site.order((api) => api("GET /v1/sites", { check: true }))).items;
}

const answering = async (site: SimSite) =>
  (await list(site)).map(({ name, answers }) => `${name} ${answers}`);

async function paired(bricks = 2) {
  const scene = await begin(1, bricks);
  const token = await tokenOf(scene.oslo, { name: "bern" });
  assert.equal(await add(scene.bern, "oslo", token), "ok");
  return { ...scene, token, id: parseSiteToken(token)!.id };
}

/** Connects as somebody who has a copy of the token. */
function dialWith(from: SimSite, text: string): Promise<SiteConnection> {
  const { id, secret, addresses } = parseSiteToken(text)!;
  const pairing = { id, secret: Buffer.from(secret, "hex"), side: 2 } as const;
  return from.node.sites.network.dial(addresses[0]!, pairing);
}

const thief = { clusterId: "7".repeat(32), addresses: ["10.6.6.6:1"], secret: "7".repeat(64) };

test("two clusters pair by a token, and each reaches the other", async () => {
  const { sites, bern, oslo, token, id } = await paired();
  assert.deepEqual(await answering(bern), ["oslo true"]);
  assert.deepEqual(await answering(oslo), ["bern true"]);
  const { addresses, quotaBytes, mayTakeOver } = oslo.state.sites[id]!;
  assert.deepEqual(
    [addresses, quotaBytes, mayTakeOver],
    [[1, 2].map((n) => bern.addressOf(n)), 0, true],
  );
  for (const { node } of [bern, oslo]) {
    assert.ok(node.control.events().records.some(({ kind }) => kind === "site_paired"));
  }
  assert.equal(await add(bern, "oslo", token), "ok", "the command can be repeated");
  await assert.rejects(sites.complete(dialWith(bern, token)), /does not know this pairing/);
});

test("a bad token or name is refused with its reason, and changes no site", async () => {
  const { sites, bern, oslo } = await begin();
  const token = await tokenOf(oslo);
  const changed = (fields: object) => siteTokenText({ ...parseSiteToken(token)!, ...fields });
  const short = await tokenOf(oslo, { minutes: 1 });
  const revoked = await tokenOf(oslo);
  const id = parseSiteToken(revoked)!.id.slice(0, 16);
  await oslo.order((api) => api("POST /v1/credentials/{id}/revoke", { id }));
  await sites.run(75_000);
  const damaged = token.slice(0, 40) + (token[40] === "A" ? "B" : "A") + token.slice(41);
  for (const [text, message] of [
    ["hello", /not a site token/],
    [damaged, /damaged/],
    [changed({ secret: "0".repeat(64) }), /does not know this pairing/],
    [changed({ addresses: ["nowhere:1"] }), /cannot connect to nowhere:1/],
    [revoked, /does not know this pairing/],
    [short, /expired at/],
    [await tokenOf(bern), /with itself/],
  ] as const) {
    assert.match(await add(bern, "oslo", text), message);
    assert.deepEqual([bern.state.sites, oslo.state.sites], [{}, {}]);
  }
  assert.equal(await add(bern, "oslo", token.replace(/.{60}/g, "$&\n")), "ok");
  assert.match(await add(bern, "other", token), /has been used for site oslo/);
  assert.match(await add(bern, "other", await tokenOf(oslo)), /paired already, as site oslo/);
  assert.match(
    await add(bern, "oslo", changed({ id: "1".repeat(32), clusterId: thief.clusterId })),
    /there is a site oslo/,
  );
  await bern.order((api) => api("POST /v1/sites/{name}/remove", { name: "oslo" }));
  assert.match(await add(bern, "oslo", token), /does not know this pairing/);
  assert.match(await add(bern, "oslo", await tokenOf(oslo)), /has refused: .* paired already/);
  assert.deepEqual([bern.state.sites, Object.keys(oslo.state.sites).length], [{}, 1]);
});

test("the refusal of the token's site cannot forge a line for the operator", async () => {
  const { bern, oslo } = await begin(1, 1);
  const token = await tokenOf(oslo);
  const fault = { code: "taken", message: "no\npaired" } as const;
  oslo.node.control.submit = async () => ({ ok: false, fault });
  assert.match(await add(bern, "oslo", token), /has refused: no\?paired$/);
});

test("a token pairs only once, even for connections that were open before its use", async () => {
  const { sites, bern, oslo } = await begin();
  const token = await tokenOf(oslo, { name: "bern" });
  const early = await sites.complete(dialWith(bern, token));
  assert.equal(await add(bern, "oslo", token), "ok");
  const before = oslo.state.sites;
  const reply = await sites.complete(
    askOnce(bern.node.platform.clock, early, siteOfferMessage, thief),
  );
  assert.equal(reply?.outcome, "refused");
  assert.deepEqual(oslo.state.sites, before);
});

test("a token that is revoked while its holder is connected does not pair", async () => {
  const { sites, bern, oslo } = await begin();
  const token = await tokenOf(oslo);
  const early = await sites.complete(dialWith(bern, token));
  const id = parseSiteToken(token)!.id.slice(0, 16);
  await oslo.order((api) => api("POST /v1/credentials/{id}/revoke", { id }));
  const reply = await sites.complete(
    askOnce(bern.node.platform.clock, early, siteOfferMessage, thief),
  );
  assert.deepEqual([reply?.outcome, oslo.state.sites], ["refused", {}]);
});

test("a handshake that began with a token is not taken for the site that has used it", async () => {
  const { sites, bern, oslo } = await begin();
  const token = await tokenOf(oslo);
  const { id, secret } = parseSiteToken(token)!;
  const early = await sites.complete(dialWith(bern, token));
  const far = [...sites.link.connections].find(({ isDialer }) => !isDialer)!;
  assert.equal(await add(bern, "oslo", token), "ok");
  // The handshake ends only now, with the pairing that it chose at its start.
  far.port.listener!.accept(far, { id, secret: Buffer.from(secret, "hex"), side: 1 });
  const asked = askOnce(bern.node.platform.clock, early, siteGreetingMessage, {
    addresses: thief.addresses,
  });
  assert.equal(await sites.complete(asked), null);
});

for (const victim of ["bern", "oslo", "link"] as const) {
  test(`a pairing that loses ${victim} at any step is finished by repeating it`, async () => {
    const outcomes = new Set<string>();
    for (let afterMs = 0; !outcomes.has("ok"); afterMs += sized({ gate: 24, release: 6 })) {
      const { sites, bern, oslo } = await begin(1 + afterMs, 1);
      const token = await tokenOf(oslo, { name: "bern" });
      sites.after(afterMs, () => {
        if (victim === "link") sites.link.dials.isCut = true;
        else sites[victim].crash();
      });
      outcomes.add(await add(bern, "oslo", token));
      await sites.run(afterMs + 1);
      sites.link.dials.isCut = false;
      for (const site of [bern, oslo]) await site.restart();
      assert.equal(await add(bern, "oslo", token), "ok", `cut after ${afterMs} ms`);
      assert.deepEqual(
        [await answering(bern), await answering(oslo)],
        [["oslo true"], ["bern true"]],
      );
    }
    assert.ok(outcomes.size > 1);
  });
}

test("sites learn the addresses of new bricks, and reach each other through those", async () => {
  const { sites, bern, oslo, id } = await paired();
  await oslo.cluster.join();
  await sites.until(() => bern.state.sites[id]!.addresses.includes(oslo.addressOf(3)), 15_000);
  await sites.until(() => oslo.cluster.areVotesSettled());
  oslo.crash([1]);
  await sites.run(10_000);
  assert.deepEqual(await answering(bern), ["oslo true"]);
  assert.equal(oslo.node.sites.addressOf(1), null);
  oslo.crash();
  assert.match((await list(bern))[0]!.fault!, /cannot connect to oslo-3/);
});

test("a brick names no port that other sites are not told of", async () => {
  const sites = await TwoSites.begin({ bricks: 1, oslo: { bricks: siteAddressesMax + 1 } });
  await sites.run(1500);
  const { oslo } = sites;
  const named = oslo.cluster.bricks.flatMap((brick) => oslo.node.sites.addressOf(brick) ?? []);
  assert.deepEqual(named, parseSiteToken(await tokenOf(oslo))!.addresses);
});

test("many checks of a site at once share one connection", async () => {
  const { sites, bern, oslo, id } = await paired(1);
  await sites.run(2000);
  let count = 0;
  oslo.node.sites.onConnection((_id, accepted) => {
    count += 1;
    accepted.handle({ message: () => {}, closed: () => {} });
  });
  const faults = await sites.complete(Promise.all([1, 2, 3].map(() => bern.node.sites.greet(id))));
  assert.deepEqual([faults, count], [[null, null, null], 1]);
});

test("a cluster without a site port can neither make a token nor use one", async () => {
  const { cluster, refusal } = await beginOperating(1, "another brick");
  const fields = { id: "1".repeat(32), ...thief, expiresMs: 8e15 };
  assert.match(await refusal("POST /v1/site-tokens", {}), /--site-listen/);
  assert.match(
    await refusal("POST /v1/sites", { name: "oslo", token: siteTokenText(fields) }),
    /--site-listen/,
  );
  const { sites, siteTokens } = cluster.anyNode()!.control.state();
  assert.deepEqual([sites, siteTokens], [{}, {}]);
});

test("a site cannot be removed while it has a mirror", async () => {
  const { bern } = await paired();
  await bern.createVolume("data");
  await bern.order((api) => api("POST /v1/mirrors", { name: "db", volumes: ["data"], to: "oslo" }));
  const reply = await bern.ask((api) => api("POST /v1/sites/{name}/remove", { name: "oslo" }));
  assert.match(reply.ok ? "" : reply.fault.message, /it has mirrors \(db\)/);
});

test("a site that keeps sending addresses causes few commits, and only of valid ones", async () => {
  const { sites, bern, oslo, id } = await paired(1);
  await sites.run(6000);
  const send = async (addresses: string[]) => {
    const { connection } = await sites.complete(bern.node.sites.connect(id));
    connection.send(siteGreetingMessage.type, siteGreetingMessage.request.encode({ addresses }));
    await sites.run(50);
    return oslo.state.sites[id]!.addresses.join();
  };
  for (const wrong of [[], ["0.0.0.0:1"], ["\u001b[2J:1"], new Array(9).fill("a:1")]) {
    assert.equal(await send(wrong), bern.addressOf(1));
  }
  const stored = new Set<string>();
  for (let port = 1; port < 40; port += 1) stored.add(await send([`a:${port}`]));
  assert.deepEqual([...stored], ["a:1"]);
});

test("removing a site ends its connections, and it cannot connect again", async () => {
  const { sites, bern, oslo, id } = await paired(1);
  const ended: string[] = [];
  oslo.node.sites.onConnection((_id, accepted) => {
    accepted.handle({ message: () => {}, closed: (why) => ended.push(why) });
  });
  const { connection } = await sites.complete(bern.node.sites.connect(id));
  connection.handle({ message: () => {}, closed: () => ended.push("at bern") });
  await oslo.order((api) => api("POST /v1/sites/{name}/remove", { name: "bern" }));
  await sites.run(100);
  assert.deepEqual(ended, ["the site has been removed", "at bern"]);
  assert.deepEqual(await answering(bern), ["oslo false"]);
});

test("a pairing survives two rotations of the cluster's secret, which end unused tokens", async () => {
  const { sites, bern, oslo } = await paired();
  await tokenOf(oslo);
  for (const _ of [1, 2]) {
    await sites.complete(apiAt(oslo.node)("POST /v1/secret/rotate", {}));
    await sites.until(() => !isRotating(secretOf(oslo.state)));
  }
  assert.deepEqual(oslo.state.siteTokens, {});
  assert.deepEqual([await answering(bern), await answering(oslo)], [["oslo true"], ["bern true"]]);
});
