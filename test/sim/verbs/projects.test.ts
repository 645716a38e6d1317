import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import type { Requester } from "../../../control/api/admin/admin.ts";
import type { Api, FieldsOf, RouteName } from "../../../control/api/client/api-call.ts";
import { routes } from "../../../control/api/http/routes.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import { type Limit, limits } from "../../../control/state/limits/limits.ts";
import { payers, type TableName } from "../../../control/state/limits/usage.ts";
import { apiAt } from "../testing/sim-api.ts";
import {
  type Example,
  exampleSites,
  examplesOf,
  independentRoutes,
  routeNames,
} from "./every-verb.ts";
import { beginOperating } from "./operator.ts";

/** What the operator of project "lab" can do and learn through the API. */

const project = "lab";
const sizeBytes = 32 * MiB;

function tenantAt(node: BrickNode): Api {
  const account = { kind: "token", name: "tenant" } as const;
  const requester: Requester = {
    caller: { role: "operator", project, by: "API token tenant from ::1", account, session: null },
    from: "::1",
    cookie: { set: () => {}, clear: () => {} },
  };
  return apiAt(node, { requester, hasPortals: true });
}

async function beginProject(otherSites = 0) {
  const scene = await beginOperating(1, "another brick", otherSites);
  await scene.order("POST /v1/projects", { name: project });
  await scene.order("POST /v1/api-tokens", { name: "tenant", role: "operator", project });
  const node = scene.cluster.node(scene.asked);
  const ask = <Name extends RouteName>(route: Name, ...fields: FieldsOf<Name>) =>
    scene.world.complete(tenantAt(node)(route, ...fields));
  const must = async <Name extends RouteName>(route: Name, ...fields: FieldsOf<Name>) => {
    const reply = await ask(route, ...fields);
    assert.ok(reply.ok, `${route}: ${JSON.stringify(reply)}`);
    return reply.value;
  };
  return { ...scene, node, ask, must };
}

test("with a foreign project's token, every route changes nothing and names nothing", async () => {
  const { world, operator, order, node, ask } = await beginProject(exampleSites);
  // Every name that the examples make begins with "thing". Signing in needs no token.
  const signIns = ["POST /v1/session", "POST /v1/session/first"];
  const all = routeNames.filter((route) => !signIns.includes(route));
  const examples = await world.complete(examplesOf(operator, all));
  const [owner, { name: snapshot, volume }] = await world.complete(
    Promise.all([operator.project(), operator.snapshot()]),
  );
  const { volumes, initiators } = node.control.state();
  const owned = Object.values(volumes).filter(({ access }) => Object.keys(access).length === 0);
  for (const { name } of owned.filter((_, at) => at % 2 === 0)) {
    await order("POST /v1/volumes/{name}/move", { name, project: owner });
  }
  await order("POST /v1/schedules", { volumes: [volume], keep: { daily: 1 } });
  await order("POST /v1/volumes/{name}/journal", { name: volume, windowSeconds: 3600 });
  await order("POST /v1/volumes/{name}/clone", { name: volume, snapshot, as: "image", project });
  await order("POST /v1/snapshots", { name: "thing-shared", volumes: [volume, "image"] });
  const foreign = /\bthing[\w-]+|disk0|\bada\b/g;
  const uuids = Object.values(volumes).map(({ uuid }) => uuid);
  assert.ok(uuids.length > 20 && Object.keys(initiators).length > 2);

  const { control } = node;
  const [submit, committed] = [control.submit.bind(control), [] as string[]];
  control.submit = async (command, by) => {
    const result = await submit(command, by);
    if (result.ok && (by?.includes("tenant") || command.scope)) committed.push(command.type);
    return result;
  };
  const changed: string[] = [];
  // Reads come first, since two of the changes give the project a "thing" of its own.
  const isRead = ({ route }: Example) => route.startsWith("GET");
  for (const { route, fields } of examples.toSorted((a, b) => +isRead(b) - +isRead(a))) {
    const reply = await ask(route, fields as never);
    const [asked, told] = [JSON.stringify(fields), JSON.stringify(reply)];
    const names = [...(told.match(foreign) ?? []), ...uuids.filter((uuid) => told.includes(uuid))];
    assert.deepEqual(
      names.filter((name) => !asked.includes(name)),
      [],
      `${route}: ${told}`,
    );
    if (!reply.ok)
      assert.match(reply.fault.code, /not_found|forbidden|conflict/, `${route}: ${told}`);
    else if (asked.includes("thing")) changed.push(route);
  }
  assert.deepEqual(changed, ["POST /v1/volumes", "POST /v1/hosts"]);
  assert.deepEqual(committed, ["createVolume", "setInitiator"]);
  assert.deepEqual(world.crashes, []);
});

test("a project's operator manages its own volumes, snapshots and hosts", async () => {
  const scene = await beginProject();
  const { cluster, world, order, ask, must, gateway } = scene;
  const [name, to] = ["films", "iqn.2026-12.example:db"];
  const made = await must("POST /v1/volumes", { name, sizeBytes, encrypt: true });
  assert.deepEqual([made.project, made.access], [project, "nobody"]);
  await must("POST /v1/hosts", { name: to, chap: {} });
  await must("POST /v1/volumes/{name}/allow", { name, to });
  await world.runUntil(() => cluster.volumeAt(gateway, name) !== undefined);
  const data = Buffer.alloc(grainBytes, "a film");
  await world.complete(cluster.volumeAt(gateway, name)!.write(0, [Buffer.from(data)]));
  await order("POST /v1/projects/{name}/set", { name: project, snapshotsMax: 1 });
  await must("POST /v1/snapshots", { name: "monday", volumes: [name] });
  const second = await ask("POST /v1/snapshots", { name: "tuesday", volumes: [name] });
  assert.equal(second.ok || second.fault.code, "quota_exceeded");
  const range = { name: "monday", offset: 0, length: grainBytes };
  assert.deepEqual(await must("GET /v1/snapshots/{name}/data", range), data);
  await must("POST /v1/volumes/{name}/rollback", { name, snapshot: "monday" });
  await must("POST /v1/volumes/{name}/clone", { name, snapshot: "monday", as: "copy" });
  await must("POST /v1/volumes/{name}/resize", { name: "copy", sizeBytes: MiB, shrink: true });
  await must("POST /v1/volumes/{name}/delete", { name: "copy" });
  await must("POST /v1/deleted-volumes/{volume}/restore", { volume: "copy" });
  const { overview, volumes, bricks } = await must("GET /v1/live");
  assert.deepEqual([Object.keys(volumes), bricks], [["copy", name], {}]);
  assert.equal(overview.portals!.length, 3);
  const { items } = await must("GET /v1/events");
  assert.deepEqual(
    items.slice(0, 6).map(({ kind, by }) => [kind, by !== undefined]),
    [
      ["project_created", false],
      ["volume_created", true],
      ["access_changed", true],
      ["access_changed", true],
      ["project_changed", false],
      ["snapshot_taken", false],
    ],
  );
});

test("requests that race at all bricks never exceed a quota", async () => {
  const { cluster, world, order } = await beginProject();
  await order("POST /v1/projects/{name}/set", { name: project, volumesMax: 4 });
  const asked = [...cluster.nodes.values()].flatMap((node) =>
    [1, 2, 3].map((at) =>
      tenantAt(node)("POST /v1/volumes", { name: `v${node.number}${at}`, sizeBytes }),
    ),
  );
  const replies = await world.complete(Promise.all(asked));
  const codes = replies.map((reply) => (reply.ok ? "ok" : reply.fault.code)).sort();
  assert.deepEqual(codes, [...Array(4).fill("ok"), ...Array(5).fill("quota_exceeded")]);
});

test("a new project does not get the events of a deleted one of the same name", async () => {
  const { order, must } = await beginProject();
  await must("POST /v1/volumes", { name: "old", sizeBytes });
  await must("POST /v1/volumes/{name}/delete", { name: "old", now: true });
  await order("POST /v1/api-tokens/{name}/remove", { name: "tenant" });
  await order("POST /v1/projects/{name}/delete", { name: project });
  await order("POST /v1/projects", { name: project });
  const { items } = await must("GET /v1/events");
  assert.deepEqual(
    items.map(({ kind }) => kind),
    ["project_created"],
  );
});

test("no route that is open to projects adds to a table beyond the project's share", async (t) => {
  const { world, operator, node, ask, cluster } = await beginProject();
  const setShare = (sharePercent: number) =>
    cluster.api("POST /v1/projects/{name}/set", {
      name: project,
      sharePercent,
      lockSecondsMax: 1e6,
    });
  t.mock.method(operator, "api", () => tenantAt(node));
  // A project cannot make tokens.
  t.mock.method(operator, "apiToken", async () => "tenant");
  const open = independentRoutes.filter(
    (name) => name.startsWith("POST") && routes[name].forProjects,
  );
  const examples = await world.complete(examplesOf(operator, open));
  const tables = Object.keys(payers) as TableName[];
  const records = () => tables.map((name) => Object.keys(node.control.state()[name] ?? {}).length);
  const usage = () =>
    Object.values<Limit>(limits).map(
      (limit) => limit.usage(node.control.state()).get("project lab") ?? 0,
    );
  const send = async ({ route, fields }: Example) => {
    const before = records();
    const reply = await ask(route, fields as never);
    await world.complete(node.control.refresh());
    const grown = tables.filter((_, at) => records()[at]! > before[at]!);
    assert.deepEqual(
      grown.filter((name) => payers[name] === "closed"),
      [],
      route,
    );
    return reply.ok ? "ok" : reply.fault.message;
  };

  await setShare(0);
  const refused: Example[] = [];
  for (const example of examples) {
    const before = usage();
    const answer = await send(example);
    if (/exceed the share/.test(answer)) refused.push(example);
    else assert.match(answer, /^ok$|^project lab may not/, example.route);
    for (const [at, limit] of Object.values<Limit>(limits).entries()) {
      // A deletion, a rename or a deny adds a few fields, once for each volume or grant.
      const slack = limit === limits.state ? 512 : 0;
      assert.ok(usage()[at]! <= before[at]! + slack, `${example.route} adds ${limit.what}`);
    }
  }
  const { problems } = (await cluster.operatorOf(project).api("GET /v1/overview")).health;
  assert.match(problems.map(({ what }) => what).join(), /the share of volumes for project lab/);
  await setShare(25);
  assert.ok(refused.length >= 10, `${refused.length} routes add something`);
  for (const example of refused) assert.equal(await send(example), "ok", example.route);
});
