import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import { type RouteName, warningsIn } from "../../../control/api/client/api-call.ts";
import { apiAt } from "../testing/sim-api.ts";
import { beginOperating } from "../verbs/operator.ts";

const keep = { daily: 7 };

/** A volume with a mirror, backups, scheduled snapshots and a journal. A follower is asked. */
async function begin() {
  const scene = await beginOperating(1, "the leader", 1);
  const { cluster, world, operator, order } = scene;
  const name = await world.complete(operator.mirror());
  const [volumes, repository] = [[name], await world.complete(operator.repository())];
  await order("POST /v1/schedules", { volumes, keep });
  await order("POST /v1/backup-schedules", { volumes, repository, keep });
  await order("POST /v1/volumes/{name}/journal", { name, windowSeconds: 3600 });
  await world.runUntil(() => cluster.state.backedUp.length === 1);
  const warnings = async (route: RouteName, fields: object) => {
    const reply = await world.complete(operator.ask(route, fields));
    assert.ok(reply.ok, JSON.stringify(reply));
    return warningsIn(reply).join("\n");
  };
  const status = async () => {
    const { problems } = (await order("GET /v1/status")).health;
    const own = problems.filter(({ code }) => code.startsWith("protection_"));
    return own.map(({ severity, what }) => `${severity}: ${what}`).join("\n");
  };
  return { ...scene, name, volumes, repository, warnings, status };
}

test("the answer and the status name each protection that ends, until it is back", async () => {
  const { order, name, volumes, repository, warnings, status } = await begin();
  await order("POST /v1/mirrors/{name}/set", { name, mode: "remote-sync" });
  await order("POST /v1/volumes/{name}/pin", { name, brick: 1 });
  assert.equal(await status(), "");
  const shorter = { volumes, repository, keep: { daily: 1 } };
  assert.match(await warnings("POST /v1/backup-schedules", shorter), /is shorter: .* daily=7/);
  const there = `in repository ${repository}`;
  const steps: [RouteName, object, string][] = [
    ["POST /v1/mirrors/{name}/set", { name, mode: "async" }, "synchronous mirroring"],
    ["POST /v1/mirrors/{name}/delete", { name }, "a mirror"],
    ["POST /v1/backup-schedules", { volumes, repository }, `scheduled backups ${there}`],
    ["POST /v1/repositories/{name}/forget", { name: repository }, `a backup ${there}`],
    ["POST /v1/schedules", { volumes }, "scheduled snapshots"],
    ["POST /v1/volumes/{name}/journal", { name }, "a journal"],
    ["POST /v1/volumes/{name}/pin", { name }, "a pinned copy"],
    ["POST /v1/volumes/{name}/set", { name, copies: 1 }, "redundancy for the loss of 1 brick"],
  ];
  for (const [route, fields, lost] of steps) {
    assert.equal(await warnings(route, fields), `volume ${name} no longer has ${lost}`);
    assert.match(await status(), RegExp(`^info: volume ${name} no longer has .*${lost}$`));
  }
  assert.equal(await warnings("POST /v1/schedules", { volumes, keep }), "");
  assert.doesNotMatch(await status(), /scheduled snapshots/);
});

test("a name that moves to a volume with less protection is a warning and a problem", async () => {
  const { order, name, warnings, status } = await begin();
  const rename = "POST /v1/volumes/{name}/rename";
  await order("POST /v1/volumes/{name}/clone", { name, as: "restored" });
  assert.equal(await warnings(rename, { name, to: "broken" }), "");
  const said = await warnings(rename, { name: "restored", to: name });
  assert.match(said, /a mirror: .* called broken now\n.*scheduled backups.*snapshots.*journal/s);
  assert.match(await status(), /^warning: .* now broken, has: a mirror, scheduled backups.*$/);
  await order(rename, { name: "broken", to: "aside" });
  assert.match(await status(), /^info: /);
});

test("a project is warned of its own deleted namesake only, and learns no repository", async () => {
  const { cluster, world, order, name, repository } = await begin();
  await order("POST /v1/mirrors/{name}/delete", { name, force: true });
  for (const name of ["red", "blue"]) await order("POST /v1/projects", { name });
  await order("POST /v1/volumes/{name}/move", { name, project: "red" });
  const recreate = async (project: string) => {
    await order("POST /v1/volumes/{name}/delete", { name });
    const caller = { role: "operator", project, by: "bo", account: null, session: null } as const;
    const requester = { caller, from: "10.0.0.9", cookie: { set() {}, clear() {} } };
    const api = apiAt(cluster.node(1), { requester });
    const made = await world.complete(api("POST /v1/volumes", { name, sizeBytes: MiB }));
    const seen = await world.complete(
      Promise.all([api("GET /v1/events"), api("GET /v1/overview")]),
    );
    assert.ok(made.ok && !JSON.stringify([made, seen]).includes(repository));
    return warningsIn(made).join("\n");
  };
  assert.equal(await recreate("blue"), "");
  assert.match(await recreate("red"), /scheduled backups in a repository: .* deleted now/);
});

test("a volume that leaves a schedule by its label or project, or with it, gets a warning", async () => {
  const { order, warnings } = await begin();
  const selector = { project: "red", label: "tier" };
  await order("POST /v1/projects", { name: "red" });
  for (const name of ["a", "b", "c"]) {
    await order("POST /v1/volumes", {
      name,
      sizeBytes: MiB,
      project: "red",
      labels: { tier: "1" },
    });
  }
  await order("POST /v1/schedules", { selector, keep });
  assert.deepEqual(
    [
      await warnings("POST /v1/volumes/{name}/label", { name: "a", remove: ["tier"] }),
      await warnings("POST /v1/volumes/{name}/move", { name: "b" }),
      await warnings("POST /v1/schedules", { selector }),
    ],
    ["a", "b", "c"].map((name) => `volume ${name} no longer has scheduled snapshots`),
  );
});
