import assert from "node:assert/strict";
import { test } from "node:test";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { MiB } from "../../../brick/sizes.ts";
import { type RouteName, warningsIn } from "../../../control/api/client/api-call.ts";
import { SimCluster } from "../sim-cluster.ts";
import { holdVolume } from "../testing/hold-volume.ts";
import { apiAt } from "../testing/sim-api.ts";
import { exampleSites, examplesOf, independentRoutes } from "../verbs/every-verb.ts";
import { beginOperating } from "../verbs/operator.ts";

/** A request takes effect completely or not at all, because it commits one command. */

const { cluster, world, operator, order, refusal, asked } = await beginOperating(
  1,
  "another brick",
  exampleSites,
  { shardCount: 2 },
);
const keep = { hourly: 48, daily: 14 };
const sizeBytes = MiB;

/** The routes that must wait between two commands, and why the first one does no harm alone. */
const inSteps: Partial<Record<RouteName, string>> = {
  "POST /v1/volumes/{name}/resize": "sessions end before a shrink unmaps, and it can be repeated",
  "POST /v1/backups/cancel": "the queue stops first, and no state refuses the rest",
};

/** Requests that change as many things as their routes can. */
async function richExamples(): Promise<{ route: RouteName; fields: object }[]> {
  const [{ name, to }, deleted] = [await operator.access(), await operator.deletedVolume()];
  const [usb, nas] = [await operator.repository(), await operator.repository()];
  const replaces = { volumes: [name], repository: usb };
  await operator.order("POST /v1/backup-schedules", { ...replaces, keep });
  const hosts = { hosts: [to], newHost: operator.hostName(), chap: {} };
  const requests: [RouteName, object][] = [
    ["POST /v1/volumes", { name: "full", sizeBytes, encrypt: true, keep, ...hosts }],
    ["POST /v1/volumes/{name}/allow", { name, to: operator.hostName(), chap: {} }],
    ["POST /v1/hosts/{name}/remove", { name: to, deny: true }],
    ["POST /v1/backup-schedules", { volumes: [name], repository: nas, keep, replaces }],
    ["POST /v1/deleted-volumes/{volume}/restore", { volume: deleted, labels: { tier: "gold" } }],
    ["POST /v1/api-tokens", { name: await operator.apiToken(), replace: true }],
  ];
  return requests.map(([route, fields]) => ({ route, fields }));
}

test("no route commits more than one command for its caller", async (t) => {
  const changes = independentRoutes.filter((route) => route.startsWith("POST"));
  const usual = await world.complete(examplesOf(operator, changes));
  const rich = await world.complete(richExamples());
  const submit = t.mock.method(cluster.node(asked).control, "submit");
  const several: string[] = [];
  for (const example of [...usual, ...rich]) {
    const { route, fields } = example;
    submit.mock.resetCalls();
    const reply = await world.complete(operator.ask(route, fields));
    const types = submit.mock.calls.flatMap(({ arguments: [{ type }, by] }) => (by ? type : []));
    if (types.length > 1 && !(route in inSteps)) several.push(`${route}: ${types}`);
    if (rich.includes(example)) assert.deepEqual([reply.ok, types], [true, ["batch"]], route);
  }
  assert.deepEqual(several, []);
});

test("a volume whose host or schedule is refused is not created, nor is a key", async () => {
  await order("POST /v1/projects", { name: "hr", snapshotsMax: 10 });
  const [taken, newHost] = [await world.complete(operator.host()), operator.hostName()];
  const volume = { name: "pay", sizeBytes, encrypt: true, uuid: operator.id(), chap: {} };
  const { keyDomainNext } = cluster.state;
  for (const [more, expected] of [
    [{ newHost: "hr1" }, /^invalid: newHost/],
    [{ newHost: taken }, /^exists: cannot add host/],
    [{ newHost, hosts: [operator.hostName()] }, /^not_found: .* is not known/],
    [{ newHost, project: "hr", keep }, /^quota_exceeded/],
  ] as const) {
    assert.match(await refusal("POST /v1/volumes", { ...volume, ...more }), expected);
  }
  const { volumes, initiators } = cluster.state;
  assert.deepEqual([volumes.pay, initiators[newHost]], [undefined, undefined]);
  assert.equal(cluster.state.keyDomainNext, keyDomainNext);

  const whole = { ...volume, newHost, hosts: [taken], keep };
  const { secret, encrypted } = await order("POST /v1/volumes", whole);
  assert.ok(encrypted && secret !== undefined);
  assert.deepEqual(Object.keys(cluster.state.volumes.pay!.access), [taken, newHost]);
  assert.deepEqual((await order("GET /v1/schedules", { volume: "pay" })).items[0]?.keep, keep);
  // A repeat makes another secret, which the cluster does not have.
  assert.equal((await order("POST /v1/volumes", whole)).secret, undefined);
  for (const other of [
    { keep: { daily: 1 } },
    { hosts: [await world.complete(operator.host())] },
  ]) {
    assert.match(await refusal("POST /v1/volumes", { ...whole, ...other }), /exists with uuid/);
  }
});

test("a host whose grant is refused is not added, and one that is in use keeps all", async () => {
  const { name, to } = await world.complete(operator.access());
  const rival = { name, to: operator.hostName(), chap: {}, exclusive: true };
  assert.match(await refusal("POST /v1/volumes/{name}/allow", rival), /exclusively/);
  assert.equal(cluster.state.initiators[rival.to], undefined);

  const used = await order("POST /v1/volumes", { name: "used", sizeBytes, hosts: [to] });
  const hold = holdVolume(cluster.node(1), used.uuid, `${to},i,0x01`);
  await cluster.until(() => hold.isRecorded());
  const removal = { name: to, deny: true };
  assert.match(await refusal("POST /v1/hosts/{name}/remove", removal), /is used by/);
  assert.equal((await order("GET /v1/hosts/{name}", { name: to })).volumes.length, 2);
  await order("POST /v1/hosts/{name}/remove", { ...removal, force: true });
  assert.match(await refusal("GET /v1/hosts/{name}", { name: to }), /^not_found/);
});

test("a changed backup schedule leaves nothing of the one that it replaces", async () => {
  const route = "POST /v1/backup-schedules";
  const [usb, nas] = await world.complete(
    Promise.all([operator.repository(), operator.repository()]),
  );
  for (const name of ["db", "web"])
    await order("POST /v1/volumes", { name, sizeBytes, labels: { app: "shop" } });
  const planned = async () =>
    (await order("GET /v1/backup-schedules")).items
      .filter(({ repository }) => [usb, nas].includes(repository))
      .map(({ volumes, selector, repository }) => [selector ?? volumes, repository]);
  const both = { volumes: ["db", "web"], repository: usb };
  const one = { volumes: ["db"], repository: usb };
  await order(route, { ...both, keep });
  await order(route, { ...one, keep, replaces: both });
  assert.deepEqual(await planned(), [[["db"], usb]]);
  await refusal(route, { selector: { project: "none" }, repository: nas, keep, replaces: one });
  assert.deepEqual(await planned(), [[["db"], usb]]);
  const all = { selector: { label: "app" }, repository: nas };
  await order(route, { ...all, keep, replaces: one });
  await order(route, { ...all, keep: { ...keep, weekly: 4 }, replaces: all });
  assert.deepEqual(await planned(), [[all.selector, nas]]);
  const removal = await world.complete(operator.ask(route, { ...one, repository: nas }));
  assert.match(warningsIn(removal).join(), /with label app still backs up db/);
});

test("before an upgrade is finished, a refused part still leaves nothing behind", async () => {
  const old = await SimCluster.start({
    bricks: 1,
    shardCount: 1,
    copies: 1,
    levelsOf: () => ({ ...ownLevels, newest: 1 }),
  });
  const api = apiAt(old.node(1));
  const host = "iqn.2026-11.example:new";
  const volume = { name: "db", sizeBytes, copies: 1, keep };
  const refused = await old.world.complete(api("POST /v1/volumes", { ...volume, hosts: [host] }));
  assert.deepEqual([refused.ok, old.state.volumes.db], [false, undefined]);
  assert.ok((await old.world.complete(api("POST /v1/volumes", { ...volume, newHost: host }))).ok);
  assert.deepEqual(
    [Object.keys(old.state.volumes.db!.access), old.state.schedules.length],
    [[host], 1],
  );
});
