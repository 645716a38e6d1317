import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import type { FieldsOf, RouteName } from "../../../control/api/client/api-call.ts";
import { mirror as mirrorSchema } from "../../../control/api/resources/mirror-resources.ts";
import {
  mirrorFigures,
  mirrorGauges,
} from "../../../tools/endisk/server/metrics/mirror-metrics.ts";
import { MirrorScene } from "./testing/mirror-scene.ts";
import { type SimSite, TwoSites } from "./testing/two-sites.ts";

/** What an operator sees of a mirror through the API, at two simulated sites. */

const name = "db";
const set = "POST /v1/mirrors/{name}/set";
const failover = "POST /v1/mirrors/{name}/failover";
/** At this rate, a resync of `slowBytes` takes 32 s. */
const slow = { bytesPerSecondMax: MiB / 8 };
const slowBytes = 4 * MiB;

const order = <Name extends RouteName>(site: SimSite, route: Name, ...fields: FieldsOf<Name>) =>
  site.order((api) => api(route, ...fields));

async function refusal(site: SimSite, route: RouteName, fields: object): Promise<string> {
  const reply = await site.ask<unknown>((api) => api(route, fields as never));
  assert.ok(!reply.ok, `${route} accepted ${JSON.stringify(fields)}`);
  return `${reply.fault.code}: ${reply.fault.message}`;
}

async function begin() {
  const sites = await TwoSites.begin();
  const { bern, oslo } = sites;
  const { token } = await order(oslo, "POST /v1/site-tokens", { name: "bern" });
  await order(bern, "POST /v1/sites", { name: "oslo", token });
  for (const volume of ["data", "log", "spare"]) await bern.createVolume(volume);
  await bern.write("data", 0, Buffer.alloc(grainBytes, 1));
  /** Polls the mirror until it is in this state, and returns it. */
  const until = async (site: SimSite, state: string) => {
    for (let tries = 0; ; tries += 1) {
      const shown = (await order(site, "GET /v1/mirrors")).items[0];
      if (shown?.state === state) return mirrorSchema.parse(shown);
      assert.ok(tries < 120, `${site.name} is not ${state}: ${JSON.stringify(shown)}`);
      await sites.run(500);
    }
  };
  const problems = async (site: SimSite) => {
    const { health } = await order(site, "GET /v1/status");
    return health.problems.map(({ code }) => code).filter((code) => code.startsWith("mirror_"));
  };
  return { sites, bern, oslo, until, problems };
}

test("a request that makes no sense is refused in the operator's words, and changes nothing", async () => {
  const { bern, oslo } = await begin();
  const cases: [object, RegExp][] = [
    [{ to: "rome" }, /^not_found: there is no site rome/],
    [{ volumes: ["nope"] }, /^not_found: there is no volume nope/],
    [{ mode: "network-sync" }, /^invalid: .*--rate/],
    [
      { mode: "remote-sync", everySeconds: 60 },
      /^invalid: --every means nothing in mode remote-sync/,
    ],
    [{ strict: true }, /^invalid: --strict means nothing in mode async/],
    [{ mode: "remote-sync", strict: true, timeoutSeconds: 5 }, /--timeout means .* with --strict/],
    [{ fec: { dataPackets: 8, repairPackets: 2 } }, /^invalid: --fec means nothing/],
    [{ remoteSync: ["data"] }, /^invalid: --remote-sync means nothing/],
    [{ mode: "network-sync", bytesPerSecondMax: MiB, remoteSync: ["log"] }, /log is not one of/],
    [{ everySeconds: 0 }, /^invalid: --every must be from/],
    [{ mode: "remote-sync", timeoutSeconds: 60 }, /^invalid: --timeout must be from/],
    [{ bytesPerSecondMax: 1 }, /^invalid: --rate must be from/],
  ];
  for (const [fields, expected] of cases) {
    const request = { name, to: "oslo", volumes: ["data"], ...fields };
    assert.match(await refusal(bern, "POST /v1/mirrors", request), expected);
  }
  assert.match(await refusal(bern, failover, { name }), /^not_found: there is no mirror db/);
  assert.deepEqual([bern.state.mirrors, oslo.state.mirrors, oslo.state.volumes], [{}, {}, {}]);
});

test("a change keeps what it does not name, and a repeated request takes effect once", async () => {
  const { bern, oslo, until } = await begin();
  const create = { name, to: "oslo", volumes: ["data", "log"], id: bern.newId() };
  for (const _ of [1, 2]) await order(bern, "POST /v1/mirrors", create);
  const others = {
    mode: "local-sync",
    everySeconds: 9,
    rpoSeconds: 9,
    bytesPerSecondMax: MiB,
    volumes: ["log"],
  };
  for (const [field, value] of Object.entries(others)) {
    const why = await refusal(bern, "POST /v1/mirrors", { ...create, [field]: value });
    assert.match(why, new RegExp(`^exists: .* differs in ${field}`));
  }
  const fast = { mode: "network-sync", bytesPerSecondMax: 20 * MiB, strict: true } as const;
  await order(bern, set, { name, ...fast, remoteSync: ["log"] });
  assert.match(await refusal(bern, "POST /v1/mirrors", create), /differs in mode.*remoteSync;/);
  assert.match(await refusal(bern, "POST /v1/mirrors", { ...create, name: "b" }), /^exists: /);
  assert.match(await refusal(bern, "POST /v1/mirrors", { ...create, id: undefined }), /^exists: /);
  for (const _ of [1, 2]) await order(bern, set, { name, add: ["spare"], remove: ["data"] });
  const { settings, volumes, atRisk } = await until(bern, "ok");
  assert.deepEqual(settings, {
    ...fast,
    rpoSeconds: 60,
    fec: { dataPackets: 8, repairPackets: 3 },
  });
  assert.deepEqual(volumes, [
    { name: "log", remoteSync: true, copied: true },
    { name: "spare", remoteSync: false, copied: true },
  ]);
  assert.equal(atRisk, "almost no answered write");
  assert.deepEqual((await until(oslo, "ok")).settings, settings);
  assert.match(await refusal(oslo, set, { name, rpoSeconds: 5 }), /^conflict: .*primary/);
  assert.match(await refusal(bern, set, { name, remove: ["log", "spare"] }), /needs a volume/);
  const relaxed = await order(bern, set, { name, mode: "async" });
  assert.ok(relaxed.volumes.every(({ remoteSync }) => !remoteSync));
  assert.equal((await order(bern, set, { name, mode: "remote-sync" })).settings.strict, false);
});

test("status, events and metrics follow a disaster, the split brain and the failback", async () => {
  const { sites, bern, oslo, until, problems } = await begin();
  const gauge = (site: SimSite, metric: keyof ReturnType<typeof mirrorGauges>) =>
    [...site.cluster.nodes.values()].reduce(
      (sum, node) => sum + mirrorGauges(mirrorFigures(node))[metric],
      0,
    );
  const settings = { mode: "remote-sync", rpoSeconds: 20 } as const;
  await order(bern, "POST /v1/mirrors", { name, to: "oslo", volumes: ["data"], ...settings });
  assert.equal((await until(bern, "ok")).protected, true);
  // An idle mirror does not fall behind.
  await sites.run(60_000);
  assert.deepEqual([await problems(bern), await problems(oslo)], [[], []]);
  const { mirror } = await order(oslo, "GET /v1/volumes/{name}", { name: "data" });
  assert.deepEqual(mirror, { name, role: "secondary" });

  bern.crash();
  await sites.run(8000);
  assert.ok(
    (await until(oslo, "failing")).lagSeconds! < 20,
    "the lag counts from the last contact",
  );
  assert.equal(gauge(oslo, "endisk_mirrors_behind"), 0);
  await sites.run(15_000);
  assert.equal(gauge(oslo, "endisk_mirrors_behind"), 1);
  await order(oslo, failover, { name, force: true });
  await sites.run(5000);
  assert.equal((await until(oslo, "failing")).role, "primary");
  await bern.restart();
  for (const site of [bern, oslo]) {
    await until(site, "split brain");
    assert.deepEqual(await problems(site), ["mirror_split_brain"]);
    assert.equal(gauge(site, "endisk_mirrors_split_brain"), 1);
  }
  await order(bern, "POST /v1/mirrors/{name}/demote", { name });
  for (const site of [bern, oslo]) await until(site, "ok");
  await order(bern, failover, { name });
  assert.equal((await until(bern, "ok")).role, "primary");
  await order(bern, "POST /v1/mirrors/{name}/delete", { name });
  await sites.until(() =>
    [bern, oslo].every(({ state }) => Object.keys(state.mirrors).length === 0),
  );

  const events = (await order(oslo, "GET /v1/events")).items;
  const kinds = events.map(({ kind }) => kind).filter((kind) => /mirror|snapshot/.test(kind));
  const expected =
    "created copied role_changed split_brain protected role_changed role_changed deleted";
  assert.deepEqual(
    kinds,
    expected.split(" ").map((kind) => `mirror_${kind}`),
  );
  assert.equal(events.find(({ kind }) => kind === "mirror_role_changed")!.severity, "warning");
});

test("a split brain refuses deletion, and is over at the demotion, not after its resync", async () => {
  const { sites, bern, oslo, until, problems } = await begin();
  await order(bern, "POST /v1/mirrors", { name, to: "oslo", volumes: ["data"], ...slow });
  for (const site of [bern, oslo]) await until(site, "ok");
  await order(oslo, failover, { name, force: true });
  for (const site of [bern, oslo]) {
    await until(site, "split brain");
    assert.match(await refusal(site, "POST /v1/mirrors/{name}/delete", { name }), /split brain/);
  }
  assert.match(await refusal(bern, failover, { name }), /demote this site first/);
  await oslo.write("data", 0, sites.prng.fill(Buffer.alloc(slowBytes)));
  await order(bern, "POST /v1/mirrors/{name}/demote", { name });
  for (const site of [bern, oslo]) await until(site, "resyncing");
  assert.deepEqual(await problems(oslo), []);
  await until(bern, "ok");
  assert.ok(Object.values(bern.state.mirrors)[0]!.isConsistent);
});

test("the fault of an outage ends when the resync makes progress", async () => {
  const { sites, bern, oslo, until } = await begin();
  const wanted = { name, to: "oslo", volumes: ["data"], everySeconds: 5, ...slow };
  await order(bern, "POST /v1/mirrors", wanted);
  await until(bern, "ok");
  await bern.write("data", 0, sites.prng.fill(Buffer.alloc(slowBytes)));
  await sites.run(6000);
  for (const end of sites.link.connections) end.reset();
  await sites.run(12_000);
  for (const site of [bern, oslo]) {
    const shown = await order(site, "GET /v1/mirrors/{name}", { name });
    assert.equal(shown.state, "resyncing", JSON.stringify(shown));
  }
});

test("a volume cannot be grown at the secondary", async () => {
  const { bern, oslo, until } = await begin();
  await order(bern, "POST /v1/mirrors", { name, to: "oslo", volumes: ["data"] });
  await until(oslo, "ok");
  const larger = { name: "data", sizeBytes: 256 * MiB };
  assert.match(await refusal(oslo, "POST /v1/volumes/{name}/resize", larger), /at the primary/);
});

test("a mirror is created although another brick takes one of its volumes just then", async (t) => {
  const scene = await MirrorScene.prepare();
  const { cluster, state } = scene.bern;
  await scene.sites.complete(cluster.volumeAt(1, "data")!.write(0, [Buffer.alloc(512)]));
  const { control } = cluster.node(1);
  const submit = control.submit.bind(control);
  const outcomes: string[] = [];
  t.mock.method(control, "submit", async (...[command, by]: Parameters<typeof submit>) => {
    if (command.type !== "setMirror") return submit(command, by);
    const taker = { brick: 2, boot: 1 };
    await submit({
      type: "attach",
      uuid: state.volumes.log!.uuid,
      ...taker,
      expectEpoch: 0,
      by: taker,
    });
    const result = await submit(command, by);
    outcomes.push(result.ok ? "ok" : result.fault.code);
    return result;
  });
  await cluster.at(1).api("POST /v1/mirrors", { name, to: "oslo", volumes: ["data", "log"] });
  assert.deepEqual(outcomes, ["stale", "ok"]);
});
