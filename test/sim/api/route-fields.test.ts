import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { test } from "node:test";
import { rootCertificates } from "node:tls";
import { z } from "zod";
import { memoryIdentity } from "../../../brick/backup/worker/testing/memory-worker.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { GiB, MiB } from "../../../brick/sizes.ts";
import type { RouteName } from "../../../control/api/client/api-call.ts";
import { routes } from "../../../control/api/http/routes.ts";
import { timeOf } from "../../../control/api/resources/fields.ts";
import type { Command } from "../../../control/state/commands.ts";
import { previewCommand } from "../../../control/state/committed-entry.ts";
import { apiAt } from "../testing/sim-api.ts";
import { exampleSites, examplesOf, routeNames, signInRoutes } from "../verbs/every-verb.ts";
import { beginOperating } from "../verbs/operator.ts";

/** Rules for the fields of every route that changes something. The requests are dry runs. */

const { cluster, world, operator, asked } = await beginOperating(1, "another brick", exampleSites, {
  shardCount: 2,
});
const changes = routeNames.filter((name) => /^POST/.test(name) && !signInRoutes.includes(name));
const examples = await world.complete(examplesOf(operator, changes));
const nowMs = operator.wallMs();
const [dayMs, centuryS] = [86_400_000, 100 * 365 * 86_400];

/** Every field of every example's route. `least` is the example without its optional fields. */
const allFields = examples.flatMap(({ route, fields }) => {
  const { properties = {}, required = [] } = z.toJSONSchema(routes[route].input, { io: "input" });
  const least = Object.fromEntries(
    Object.entries(fields).filter(([key]) => required.includes(key)),
  );
  return Object.entries(properties).map(([field, shape]) => {
    const schema = shape as z.core.JSONSchema.JSONSchema;
    return { route, fields, least, field, schema, place: `${route} ${field}` };
  });
});

/** An object that acts like `real`, except for the members of `fake`. */
function overlaid<Real extends object>(real: Real, fake: object): Real {
  const get = (_target: object, key: string) => {
    const value = Reflect.get(key in fake ? fake : real, key);
    return typeof value === "function" ? value.bind(real) : value;
  };
  return new Proxy<Real>(real, { get });
}

/** Returns what a request would ask the cluster to do first, or why it would be refused. */
async function dryRun(route: RouteName, fields: object) {
  const real = cluster.node(asked);
  const { control, platform, backups, volumes } = real;
  const orders: unknown[] = [];
  const note = (order: unknown) => {
    orders.push(order);
    return { ok: false, fault: { code: "failed", message: "dry run" } };
  };
  const submit = async (command: Command) => {
    const tried = previewCommand(control.state(), command);
    return !tried.ok && tried.fault.code === "bad_value" ? tried : note(command);
  };
  const ask: typeof backups.work.ask = async (repository, work) =>
    work.name === "list" ? backups.work.ask(repository, work) : (note(work) as never);
  const take = async (request: { commit?: (generation: number) => unknown }) =>
    request.commit?.(1) ?? note(request);
  const start = (id: string, _job: object, run: () => Promise<unknown>, end: () => void) => [
    note(id),
    run().then(end),
  ];
  const node = overlaid(real, {
    control: overlaid(control, { submit, dateMs: () => nowMs }),
    platform: overlaid(platform, { clock: overlaid(platform.clock, { wallMs: () => nowMs }) }),
    keys: { make: async () => ({ ok: true, domain: 1 }) },
    backups: overlaid(backups, { work: { ask }, keys: { seal: (...all: object[]) => note(all) } }),
    volumes: overlaid(volumes, { snapshots: { take } }),
    jobs: { list: () => [], start },
  });
  const reply = await world.complete(apiAt(node, { prng: new Prng(7) })(route, fields as never));
  const refusal = reply.ok || orders.length > 0 ? "" : reply.fault.message;
  return { refusal, orders: JSON.stringify(orders, withoutChance) };
}

/** Leaves out the random parts of a mirror's new members, and of a new certificate. */
function withoutChance(key: string, value: unknown): unknown {
  if (key === "members") return (value as object[]).map((member) => ({ ...member, id: "" }));
  if (key === "chain") return new X509Certificate(value as string).subjectAltName;
  return key === "sealedKey" ? "" : value;
}

const spare = await world.complete(operator.volume());
/** For each optional field that is no flag, values of which one is valid and not its default. */
const samples: readonly (readonly [fields: RegExp, ...values: unknown[]])[] = [
  [/^(?:id|uuid)$/, "5".repeat(32)],
  [
    /^(?:name|as|from|to|user|note|repository|snapshot|project|hostProject|region|accessKeyId)$/,
    "other",
  ],
  [/^(?:secret|password|secretAccessKey)$/, "a-secret-of-16-ch"],
  [/^(?:copies|brick|lun|uses|days|minutes|ifAccessVersion|\w+Percent)$/, 3],
  [/^(?:add|remove|remoteSync|volumes|names|projects)$/, [spare]],
  [/^(?:bricks|without)$/, [1]],
  [/^(?:labels|undoLabels|set)$/, { tier: "gold" }],
  [/^(?:share|credit)$/, 0.5],
  [/Seconds$/, 900, 7200],
  [/[bB]ytes/, 64 * MiB],
  [/^iops|Max$/, 500, 3],
  [/^volume$/, spare],
  [/^code$/, "2+1"],
  [/^deviceClass$/, "hdd"],
  [/^limits$/, { iops: 500 }],
  [/^selector$/, { label: "tier" }],
  [/^keep$/, { weekly: 2 }],
  [/^calendar$/, "daily at 02:00"],
  [/^timeZone$/, "Europe/Berlin"],
  [/^journal$/, { windowSeconds: 7200 }],
  [/^replaces$/, { selector: {}, repository: await world.complete(operator.repository()) }],
  [/^newHost$/, "iqn.2026-11.example:new"],
  [/^hosts$/, [await world.complete(operator.host())]],
  [/^at$/, timeOf(nowMs)],
  [/^backup$/, "abcdef"],
  [/^mode$/, "remote-sync"],
  [/^fec$/, { dataPackets: 4, repairPackets: 2 }],
  [/^(?:endpoint|url)$/, "https://other.example"],
  [/^addresses$/, ["10.9.0.2:3290"]],
  [/^ca$/, rootCertificates[0]],
  [/^key$/, memoryIdentity],
  [/^role$/, "operator"],
  [/^weakest$/, "md5"],
  [/^chap$/, { user: "other" }],
  [/^mutual$/, { user: "disks", secret: "another-secret-16" }],
  [/^mail$/, { server: "10.0.0.9:25", to: ["ops@example.org"] }],
];

function sampleOf({ route, field, schema, place }: (typeof allFields)[number]): unknown {
  const named = samples.flatMap(([pattern, ...values]) => (pattern.test(field) ? values : []));
  const rule = (routes[route].input as z.ZodObject).shape[field];
  const value = [...named, !schema.default, false].find((one) => rule.safeParse(one).success);
  return value ?? assert.fail(`${place}: add a value to the samples`);
}

/** Fields that only matter when something is in the way, or when there is something to remove. */
const conditional =
  /(?:^POST .v1.volumes\S+ force|restore force|mounts at|resize acceptLoss|disconnect|allowPause|restart boot|existOk|cancel volumes|hosts\S+ (?:deny|force)|api-tokens replace|mirrors\S+ remove)$/;

const knownOrders = new Map<string, string>();

/** The orders to compare with. If they differed by chance, every field would seem to matter. */
async function usualOrders(route: RouteName, fields: object): Promise<string> {
  const key = `${route} ${JSON.stringify(fields)}`;
  if (!knownOrders.has(key)) {
    knownOrders.set(key, (await dryRun(route, fields)).orders);
    assert.equal((await dryRun(route, fields)).orders, knownOrders.get(key), key);
  }
  return knownOrders.get(key)!;
}

test("each optional field of each route changes what is done, or is refused", async () => {
  const ignored = new Set<string>();
  let effectCount = 0;
  for (const one of allFields) {
    const { route, field, place } = one;
    if (field in one.least || conditional.test(place)) continue;
    for (const base of [one.least, one.fields]) {
      const given = await dryRun(route, { ...base, [field]: sampleOf(one) });
      if (given.refusal !== "") continue;
      const orders = await usualOrders(route, { ...base, [field]: undefined });
      if (orders === given.orders) ignored.add(place);
      else effectCount += 1;
    }
  }
  assert.deepEqual([...ignored], []);
  assert.ok(effectCount > 100, `only ${effectCount} requests were compared`);
});

test("a field that the other fields would overrule is refused", async () => {
  const ca = rootCertificates[0];
  const overruled: [RouteName, object, RegExp][] = [
    ["POST /v1/volumes/{name}/resize", { shrink: false, force: true }, /without shrink/],
    ["POST /v1/volumes/{name}/label", { remove: ["team"] }, /both set and removed/],
    ["POST /v1/mirrors/{name}/set", { add: [spare], remove: [spare] }, /both added and removed/],
    ["POST /v1/bricks/{number}/remove", { lost: false, acceptLoss: true }, /without lost/],
    ["POST /v1/backup-schedules", { keep: undefined }, /everySeconds means nothing without keep/],
    ["POST /v1/login-links", { user: "eve", role: "viewer" }, /role means nothing with user/],
    ["POST /v1/repositories", { region: "north" }, /region means nothing for .srv/],
    ["POST /v1/receivers", { url: "http://example.org", ca }, /without TLS/],
  ];
  for (const [route, more, expected] of overruled) {
    const { fields } = examples.find((example) => example.route === route)!;
    assert.match((await dryRun(route, { ...fields, ...more })).refusal, expected, route);
  }
});

test("a repeated restore is refused if its project, labels or protection would be ignored", async () => {
  const route = "POST /v1/backups/{backup}/restore";
  const fields = { ...(await world.complete(operator.backup())), as: "again", uuid: operator.id() };
  await world.complete(operator.order(route, fields));
  for (const more of [
    { project: "other" },
    { labels: { tier: "gold" } },
    { copies: 1 },
    { code: "2+1" },
    { compress: true },
    { deviceClass: "hdd" },
  ]) {
    assert.match((await dryRun(route, { ...fields, ...more })).refusal, /exists with/);
  }
});

test("no route drops an unknown key inside a field", async () => {
  const objects = allFields.filter(({ schema }) => schema.type === "object");
  assert.ok(objects.length > 10);
  for (const one of objects) {
    for (const key of ["__proto__", "mis spelt"]) {
      const value = { ...(sampleOf(one) as object), [key]: "x" };
      const { refusal } = await dryRun(one.route, { ...one.fields, [one.field]: value });
      assert.ok(refusal.includes(key), `${one.place}: ${key}: ${refusal}`);
    }
  }
});

/** For each kind of field: a value that all of them take, if there is one, and those none takes. */
const bounds: readonly (readonly [fields: RegExp, taken: unknown, ...refused: unknown[]])[] = [
  [/^until$/, timeOf(nowMs + 3650 * dayMs), timeOf(nowMs + 3670 * dayMs), timeOf(nowMs - dayMs)],
  [/^date-time$/, undefined, "9999-01-01T00:00Z", "2030-01-01 12:00", "2027-02-30T00:00Z"],
  [/Seconds(?:Max)?$/, undefined, centuryS, -1, 900.5],
  [/^minutes$/, 24 * 60, 8 * 24 * 60, 0],
  [/^days$/, 3650, 3670, 0],
  [/^keep$/, { yearly: 512 }, { yearly: 513 }, { daily: 0 }, {}],
  [/^bytesPerSecond(?:Max)?$/, GiB, 1000, -1],
  [/^iops(?:Max)?$/, 100, 99, -1],
  [/^copies(?:Max)?$/, 3, 0, 5],
];

test("times, durations, retentions and rates have the same bounds in all routes", async () => {
  const wrong: string[] = [];
  for (const [pattern, taken, ...refused] of bounds) {
    const siblings = allFields.filter(
      ({ field, schema }) => pattern.test(field) || pattern.test(schema.format ?? ""),
    );
    assert.ok(siblings.length > 0, `${pattern}`);
    for (const { route, fields, field, place } of siblings) {
      for (const value of taken === undefined ? refused : [taken, ...refused]) {
        const { refusal } = await dryRun(route, { ...fields, [field]: value });
        if ((refusal === "") === (value === taken)) continue;
        wrong.push(`${place} ${JSON.stringify(value)}: ${refusal || "accepted"}`);
      }
    }
  }
  assert.deepEqual(wrong, []);
});
