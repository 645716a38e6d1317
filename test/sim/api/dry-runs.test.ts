import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { secretHash } from "../../../control/api/accounts/secrets.ts";
import type { Caller } from "../../../control/api/admin/admin.ts";
import {
  type Api,
  dryRunAt,
  mayLose,
  type RouteName,
  warningsIn,
} from "../../../control/api/client/api-call.ts";
import { isInternal } from "../../../control/state/event-kinds.ts";
import { eventsSince, eventText } from "../../../control/state/events.ts";
import { apiAt } from "../testing/sim-api.ts";
import { exampleSites, examplesOf, routeNames, signInRoutes } from "../verbs/every-verb.ts";
import { beginOperating } from "../verbs/operator.ts";

/** A dry run is judged by the real call that follows it, so a new route declares nothing. */

const { cluster, world, operator, order, asked, gateway } = await beginOperating(
  1,
  "another brick",
  exampleSites,
  { shardCount: 2 },
);
const keep = { daily: 7 };

const dryRun = (route: RouteName, fields: object, api: Api = operator.api()) =>
  world.complete(dryRunAt(api, route, fields));

function apiAs(caller: Caller): Api {
  const requester = { caller, from: "10.0.0.9", cookie: { set() {}, clear() {} } };
  return apiAt(cluster.node(asked), { requester });
}

async function losses(route: RouteName, fields: object, api?: Api): Promise<string> {
  const reply = await dryRun(route, fields, api);
  assert.ok(reply.ok, JSON.stringify(reply));
  return reply.value.losses.join("\n");
}

test("a dry run names the snapshot of a rollback, and leaves the volume and its data", async () => {
  const { name: snapshot, volume: name } = await world.complete(operator.snapshot());
  const tail = async () => {
    const read = await world.complete(cluster.volumeAt(gateway, name)!.read(MiB, grainBytes));
    return read.ok && Buffer.concat(read.buffers).at(-1);
  };
  await world.complete(cluster.volumeAt(gateway, name)!.write(MiB, [Buffer.alloc(grainBytes, 7)]));
  const { volumes, snapshots } = cluster.state;
  assert.match(
    await losses("POST /v1/volumes/{name}/rollback", { name, snapshot }),
    RegExp(
      `^the content of volume ${name} is replaced by snapshot ${snapshot} of \\S+:\\d\\d:\\d\\dZ$`,
    ),
  );
  assert.equal(
    await losses("POST /v1/volumes/{name}/resize", { name, sizeBytes: MiB, shrink: true }),
    `volume ${name} loses all data beyond 1MiB`,
  );
  assert.deepEqual([cluster.state.volumes, cluster.state.snapshots], [volumes, snapshots]);
  assert.equal(await tail(), 7);
  await order("POST /v1/volumes/{name}/delete", { name });
  assert.match(
    await losses("POST /v1/deleted-volumes/{volume}/destroy", { volume: name }),
    RegExp(`is destroyed for good\n1 snapshot of volume ${name} is deleted: ${snapshot}$`),
  );
});

test("a dry run shows the rule that a schedule would replace", async () => {
  const repository = await world.complete(operator.repository());
  const schedule = { selector: { label: "tier" }, repository };
  assert.equal(await losses("POST /v1/backup-schedules", { ...schedule, keep }), "");
  await order("POST /v1/backup-schedules", { ...schedule, keep: { monthly: 60 } });
  assert.match(
    await losses("POST /v1/backup-schedules", { ...schedule, keep }),
    /label tier to \S+ \(every .*, monthly=60\) is replaced by every .*, daily=7\nthe retention/,
  );
  // A holder of the cluster secret need not give a name.
  const nameless = apiAs({ role: "admin", by: "", account: null, session: null });
  assert.match(
    await losses("POST /v1/backup-schedules", { ...schedule, keep }, nameless),
    /shorter/,
  );
});

test("a dry run refuses to delete a locked backup, and a value of dryRun that is no flag", async () => {
  const backup = await world.complete(operator.backup());
  const route = "POST /v1/backups/{backup}/delete";
  const unclear = await world.complete(operator.ask(route, { ...backup, dryRun: "true" }));
  assert.equal(!unclear.ok && unclear.fault.message, "dryRun must be true or false");
  assert.match(await losses(route, backup), /^the backup of volume .* is deleted from repository/);
  const until = new Date(operator.wallMs() + 86_400_000).toISOString();
  await order("POST /v1/backups/{backup}/lock", { ...backup, until });
  const locked = await dryRun(route, backup);
  assert.match(
    locked.ok ? "" : `${locked.fault.code} ${locked.fault.message}`,
    /^conflict.*locked/,
  );
});

test("a dry run tells a project nothing of others, and a viewer nothing at all", async () => {
  const [project, repository] = await world.complete(
    Promise.all([operator.project(), operator.repository()]),
  );
  const [name, other] = await world.complete(Promise.all([operator.volume(), operator.volume()]));
  await order("POST /v1/volumes/{name}/move", { name, project });
  await order("POST /v1/volumes/{name}/label", { name, set: { gold: "yes" } });
  await order("POST /v1/backup-schedules", { selector: { label: "gold" }, repository, keep });
  await order("POST /v1/snapshots", { name: "shared", volumes: [name, other] });
  const apiOf = (role: "viewer" | "operator") =>
    apiAs({ role, project, by: "bo", account: null, session: null });
  const remove = "POST /v1/volumes/{name}/delete";
  const replies = [
    await dryRun("POST /v1/volumes/{name}/label", { name, remove: ["gold"] }, apiOf("operator")),
    await dryRun(remove, { name, now: true, keepSnapshots: true }, apiOf("operator")),
    await dryRun(remove, { name: other }, apiOf("operator")),
    await dryRun(remove, { name }, apiOf("viewer")),
  ];
  const outcomes = replies.map((reply) => (reply.ok ? "ok" : reply.fault.code));
  assert.deepEqual(outcomes, ["ok", "ok", "not_found", "forbidden"]);
  const told = JSON.stringify(replies.slice(0, 2));
  assert.match(told, /no longer has scheduled backups in a repository/);
  assert.doesNotMatch(told, RegExp(`${repository}|${other}|shared`));
});

/** The rows of all tables that hold what an operator has made, as "volumes db". */
function rowsIn(state: ClusterState): string[] {
  const { accounts, volumes, deleted, snapshots, receivers = [], ...tables } = state;
  const upkeep = /^(?:attachments|units|gc|pending\w+|backupRuns|backedUp|holders)$/;
  const byId = (rows: readonly { id: string }[]) => Object.groupBy(rows, ({ id }) => id);
  const named = snapshots.filter(({ name }) => !/^(?:backup|mirror)-/.test(name));
  const all = {
    ...{ ...tables, ...accounts, snapshots: byId(named), receivers: byId(receivers) },
    live: Object.groupBy(Object.values(volumes), ({ uuid }) => uuid),
    kept: Object.groupBy([volumes, deleted].flatMap(Object.values), ({ uuid }) => uuid),
  };
  return Object.entries(all)
    .filter(([table, rows]) => typeof rows === "object" && !upkeep.test(table))
    .flatMap(([table, rows]) => Object.keys(rows ?? {}).map((key) => `${table} ${key}`));
}

/** Routes that delete or replace something that is no row of the cluster state. */
const replacing =
  /(?:rollback|resize|deny|prune|rotate|failover|demote|offer|(?:mirrors|backups).*delete|bricks.*remove)$/;

test("an account can neither demote nor remove the last admin", async () => {
  const add = async (user: string) => {
    const hash = secretHash(await world.complete(operator.loginCode()));
    const password = { salt: "0".repeat(32), hash };
    const made = { hash, user, password, session: hash, from: "", nowMs: operator.wallMs() };
    await world.complete(cluster.node(asked).control.submit({ type: "useLoginLink", ...made }));
  };
  await add("ada");
  const account = { kind: "user", name: "ada" } as const;
  const api = apiAs({ role: "admin", by: "ada", account, session: null });
  const [set, remove] = ["POST /v1/users/{name}/set", "POST /v1/users/{name}/remove"] as const;
  const demotion = { name: "ada", role: "operator" } as const;
  for (const reply of [
    await dryRun(set, demotion, api),
    await world.complete(api(set, demotion)),
    await world.complete(api(remove, { name: "ada" })),
  ]) {
    assert.match(reply.ok ? "" : reply.fault.message, /^user ada is the last admin/);
  }
  assert.match(await losses(remove, { name: "ada" }), /ada is removed.*no user is an admin/s);
  await add("bo");
  assert.ok((await world.complete(api(set, demotion))).ok);
});

const withoutNumbers = (text: string) => text.replaceAll(/export-\w+|\d+/g, "");

test("every change has a dry run, which has no effect and agrees with the real call", async () => {
  const last = /secret|bricks\/\{number\}\/(?:drain|remove)|force-quorum/;
  const changes = routeNames.filter((it) => it.startsWith("POST") && !signInRoutes.includes(it));
  const sorted = changes.toSorted((a, b) => Number(last.test(a)) - Number(last.test(b)));
  const examples = await world.complete(examplesOf(operator, sorted));
  const { control, jobs, backups } = cluster.node(asked);
  // Only routes submit in the name of a caller.
  const effects: unknown[] = [];
  const [submit, ask] = [control.submit.bind(control), backups.work.ask.bind(backups.work)];
  control.submit = (command, by) => {
    if (by !== undefined) effects.push(command);
    return submit(command, by);
  };
  backups.work.ask = (repository, work) => {
    if (!["list", "measure", "examine"].includes(work.name)) effects.push(work);
    return ask(repository, work);
  };
  const outside = () => {
    const { keyDomainNext, repositories, sites } = cluster.state;
    const names = [repositories, sites].map(Object.keys);
    return JSON.stringify([keyDomainNext, names, jobs.list().length]);
  };
  const counts = { losses: 0, refusals: 0 };
  // The second call often finds its work done, or its object gone.
  const calls = examples.flatMap((it) => [true, false].map((isFirst) => ({ ...it, isFirst })));
  for (const { route, fields, isFirst } of calls) {
    // Both calls must meet the same state, so what the first one began at a mirror has to end.
    if (!isFirst && route.includes("/mirrors/") && "name" in fields) {
      const mirror = () =>
        Object.values(cluster.state.mirrors).find((it) => it.name === fields.name);
      if ("compareAll" in fields) await world.runUntil(() => mirror()!.isProtected);
      if (route.endsWith("/delete")) await world.runUntil(() => mirror() === undefined);
    }
    effects.length = 0;
    const [had, before] = [rowsIn(cluster.state), outside()];
    const dry = await dryRun(route, fields);
    assert.deepEqual([effects, outside()], [[], before], route);
    const { next } = control.events();
    const real = await world.complete(operator.api()(route, fields as never));
    const what = `${route}: ${JSON.stringify([dry, real])}`;
    if (!dry.ok || !real.ok) {
      counts.refusals += 1;
      assert.deepEqual(dry, real, what);
      continue;
    }
    await world.complete(control.refresh());
    const has = new Set(rowsIn(control.state()));
    const { losses, events } = dry.value;
    if (had.some((row) => !has.has(row)) || (isFirst && replacing.test(route))) {
      counts.losses += 1;
      assert.ok(losses.length > 0, what);
    }
    if (!mayLose(route)) assert.deepEqual(losses, [], what);
    const logged = eventsSince(control.events(), next - 1)
      .filter((event) => event.by !== undefined && !isInternal(event))
      .map(eventText);
    // A dry run ends before it would write to a new store, or call a new site.
    if (/v1\/(?:repositories|sites)$/.test(route)) continue;
    const foreseen = [...losses, ...events].map(withoutNumbers);
    for (const text of [...logged, ...warningsIn(real)]) {
      assert.ok(foreseen.includes(withoutNumbers(text)), `${text}: ${what}`);
    }
  }
  assert.ok(counts.losses >= 15 && counts.refusals >= 15, JSON.stringify(counts));
});
