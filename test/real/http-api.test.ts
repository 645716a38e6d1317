import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { type IncomingMessage, request } from "node:http";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { RouteName } from "../../control/api/client/api-call.ts";
import { sessionKeyHeader } from "../../control/api/http/caller.ts";
import { routes } from "../../control/api/http/routes.ts";
import { fault } from "../../control/api/resources/cluster-resources.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";

/** Tests the HTTP API of a real cluster: the replies of all routes, and authentication. */

const cluster = new RealCluster({ bricks: 3, restart: false, capacity: "1GiB" });
before(() => {
  mkdirSync(join(cluster.folder, "usb"));
  return cluster.start();
});
after(() => cluster.dispose());

interface Answer {
  readonly status: number;
  // biome-ignore lint/suspicious/noExplicitAny: the schemas of the routes say what it is.
  readonly body: any;
  /** The headers of the session that the reply begins, if any. */
  readonly session: Headers;
}

type Headers = Readonly<Record<string, string>>;

async function ask(
  brick: number,
  method: string,
  path: string,
  { input, headers = {} }: { input?: object; headers?: Headers } = {},
): Promise<Answer> {
  const [host, port] = cluster.api(brick).split(":");
  const all = { "content-type": "application/json", ...headers };
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
  const asked = request({ host, port, method, path, headers: all, agent: false }, resolve);
  asked.on("error", reject);
  asked.end(input === undefined ? undefined : JSON.stringify(input));
  const reply = await promise;
  let text = "";
  for await (const part of reply) text += part;
  const cookie = reply.headers["set-cookie"]?.[0]?.split(";")[0] ?? "";
  const key = reply.headers[sessionKeyHeader];
  const session = key === undefined ? {} : { cookie, [sessionKeyHeader]: String(key) };
  return { status: reply.statusCode!, body: JSON.parse(text), session };
}

/** Calls a route at brick 1, with the fields in its path, query or body. */
function call(route: RouteName, fields: Readonly<Record<string, unknown>>, headers: Headers) {
  const [method, path] = route.split(" ") as [string, string];
  const others = { ...fields };
  const filled = path.replace(/\{(\w+)\}/g, (_whole, name: string) => {
    delete others[name];
    return encodeURIComponent(String(fields[name]));
  });
  if (method === "POST") return ask(1, method, filled, { input: others, headers });
  const query = new URLSearchParams(others as Record<string, string>);
  return ask(1, method, `${filled}?${query}`, { headers });
}

const host = "iqn.2026-12.example:host1";
const password = "correct horse";
const inAnHour = new Date(Date.now() + 3_600_000).toISOString();
const jobId = "7".repeat(32);
const noBackup = { backup: "0badc0de", repository: "usb" };
type Fields = Readonly<Record<string, unknown>>;

/**
 * A call of every route, in dependency order: the route, its fields, and the expected status if
 * that is not 200. A function computes the fields from the earlier answers, which are keyed by
 * route.
 */
const calls: readonly (readonly [
  RouteName,
  Fields | ((made: Map<string, Answer>) => Fields),
  number?,
])[] = [
  ["GET /v1/session", {}],
  ["GET /v1/status", {}],
  ["GET /v1/overview", {}],
  ["GET /v1/history", {}],
  ["GET /v1/top", {}],
  ["GET /v1/events", { limit: 5, internal: "true" }],
  ["POST /v1/rebalance", { mode: "on" }],
  ["POST /v1/settings", { backgroundPercent: 20 }],
  ["POST /v1/settings", { lostAfterSeconds: 5 }, 400],
  ["GET /v1/settings", {}],
  // This cluster has no site port. mirror-commands.test.ts checks the replies of paired sites.
  ["POST /v1/site-tokens", {}, 409],
  ["POST /v1/sites", { name: "oslo", token: "none" }, 400],
  ["GET /v1/sites", {}],
  ["POST /v1/sites/{name}/set", { name: "oslo", to: "bern" }, 404],
  ["POST /v1/sites/{name}/offer", { name: "oslo", volumes: ["a"] }, 404],
  ["POST /v1/sites/{name}/remove", { name: "oslo" }, 404],
  ["POST /v1/mirrors", { name: "db", volumes: ["disk0"], to: "oslo" }, 404],
  ["GET /v1/mirrors", {}],
  ["GET /v1/mirrors/{name}", { name: "db" }, 404],
  ["POST /v1/mirrors/{name}/set", { name: "db" }, 404],
  ["POST /v1/mirrors/{name}/failover", { name: "db" }, 404],
  ["POST /v1/mirrors/{name}/demote", { name: "db" }, 404],
  ["POST /v1/mirrors/{name}/delete", { name: "db" }, 404],
  ["POST /v1/volumes", { name: "a", sizeBytes: 2 ** 30, uuid: "5".repeat(32) }],
  ["POST /v1/volumes", { name: "a", sizeBytes: 2 ** 30, uuid: "5".repeat(32) }],
  ["POST /v1/volumes", { name: "a", sizeBytes: 2 ** 30 }, 409],
  ["GET /v1/volumes", { limit: 1 }],
  ["GET /v1/volumes/{name}", { name: "a" }],
  ["GET /v1/volumes/{name}/history", { name: "a" }],
  ["GET /v1/volumes/{name}/portals", { name: "a" }],
  ["POST /v1/volumes/{name}/resize", { name: "a", sizeBytes: 2 ** 31 }],
  ["POST /v1/volumes/{name}/rename", { name: "a", to: "renamed" }],
  ["POST /v1/volumes/{name}/rename", { name: "renamed", to: "a" }],
  ["POST /v1/volumes/{name}/set", { name: "a", copies: 3 }],
  ["GET /v1/codes", { uptime: 0.999 }],
  ["POST /v1/volumes/{name}/set", { name: "a", code: "4+2" }, 400],
  ["POST /v1/volumes/{name}/pin", { name: "a", brick: 2 }],
  ["POST /v1/volumes/{name}/pin", { name: "a", brick: 9 }, 404],
  ["POST /v1/volumes/{name}/limit", { name: "a", iops: 2000, bytesPerSecond: 50 * 2 ** 20 }],
  ["POST /v1/volumes/{name}/limit", { name: "a", iops: 99 }, 400],
  ["POST /v1/volumes/{name}/label", { name: "a", set: { team: "web" } }],
  ["POST /v1/volumes/{name}/label", { name: "a", set: { "no key": "web" } }, 400],
  ["GET /v1/volumes", { label: "team=web" }],
  ["POST /v1/snapshots", { name: "before", volumes: ["a"] }],
  ["GET /v1/snapshots", { volume: "a" }],
  ["GET /v1/snapshots/{name}", { name: "before" }],
  ["POST /v1/snapshots/{name}/digests", { name: "before", id: jobId }],
  ["GET /v1/jobs/{id}", { id: jobId }],
  ["GET /v1/jobs/{id}", { id: "0".repeat(32) }, 404],
  ["GET /v1/snapshots/{name}/changes", { name: "before" }],
  ["GET /v1/snapshots/{name}/changes", { name: "before", since: "never" }, 404],
  ["POST /v1/mounts", { volume: "a" }],
  ["POST /v1/mounts/{id}/renew", (made) => ({ id: made.get("POST /v1/mounts")!.body.id })],
  ["POST /v1/mounts/{id}/end", (made) => ({ id: made.get("POST /v1/mounts")!.body.id })],
  ["POST /v1/volumes/{name}/journal", { name: "a", windowSeconds: 7200 }],
  ["POST /v1/volumes/{name}/retention", { name: "a", journal: { windowSeconds: 7200 } }],
  ["GET /v1/journals", {}],
  ["POST /v1/schedules", { volumes: ["a"], keep: { daily: 3 } }],
  ["GET /v1/schedules", {}],
  ["POST /v1/volumes/{name}/clone", { name: "a", as: "copy", snapshot: "before" }],
  ["POST /v1/volumes/{name}/rollback", { name: "a", snapshot: "before" }],
  ["POST /v1/volumes/{name}/rollback", { name: "a" }, 400],
  ["POST /v1/snapshots/{name}/delete", { name: "before" }],
  ["POST /v1/snapshots", { name: "kept", volumes: ["copy"] }],
  ["POST /v1/snapshots/{name}/lock", { name: "kept", until: inAnHour }],
  ["POST /v1/snapshots/{name}/delete", { name: "kept" }, 409],
  ["POST /v1/snapshots", { name: "brief", volumes: ["copy"] }],
  ["GET /v1/space", {}],
  ["POST /v1/snapshots/delete", { names: ["brief"] }],
  ["POST /v1/hosts", { name: host.toUpperCase(), chap: { weakest: "md5" } }],
  ["GET /v1/hosts", {}],
  ["GET /v1/hosts/{name}", { name: host }],
  ["POST /v1/volumes/{name}/allow", { name: "a", to: host, lun: 3 }],
  ["POST /v1/volumes/{name}/attach-tokens", { name: "a" }],
  ["POST /v1/volumes/{name}/deny", { name: "a", to: host }],
  ["POST /v1/volumes/{name}/forget-host", { name: "a", host }],
  ["POST /v1/projects", { name: "lab", volumesMax: 0 }],
  ["POST /v1/volumes/{name}/move", { name: "a", project: "lab" }, 403],
  ["POST /v1/projects/{name}/set", { name: "lab", volumesMax: null, snapshotsMax: 100 }],
  ["POST /v1/volumes/{name}/move", { name: "a", project: "lab" }],
  ["POST /v1/hosts/{name}/move", { name: host, project: "lab" }],
  ["GET /v1/projects", {}],
  ["GET /v1/projects/{name}", { name: "lab" }],
  ["POST /v1/projects/{name}/delete", { name: "lab" }, 409],
  ["POST /v1/volumes/{name}/move", { name: "a" }],
  ["POST /v1/hosts/{name}/remove", { name: host }],
  ["POST /v1/projects/{name}/delete", { name: "lab" }],
  ["POST /v1/discovery-chap", {}],
  ["POST /v1/discovery-chap/clear", {}],
  [
    "POST /v1/repositories",
    () => ({ name: "usb", address: join(cluster.folder, "usb"), brick: 1 }),
  ],
  ["GET /v1/repositories", {}],
  ["GET /v1/repositories/{name}/recovery-file", { name: "usb" }],
  ["POST /v1/repositories/{name}/confirm", (made) => ({ name: "usb", key: keyIn(made) })],
  ["GET /v1/repositories/{name}/recovery-file", { name: "usb" }, 409],
  ["POST /v1/repositories/{name}/test", { name: "usb" }],
  ["POST /v1/backup-schedules", { volumes: ["a"], repository: "usb", keep: { daily: 3 } }],
  ["GET /v1/backup-schedules", {}],
  ["POST /v1/backup-schedules", { volumes: ["a"], repository: "usb" }],
  ["POST /v1/backups", { volumes: ["copy"], repository: "usb" }],
  ["GET /v1/backup-status", {}],
  ["GET /v1/backup-status/missing", {}],
  ["GET /v1/backups/unrestored", { claim: "shop/db" }],
  ["POST /v1/backups/accept-loss", { volume: "a" }],
  ["POST /v1/backups/cancel", { repository: "usb" }],
  ["GET /v1/backups", { repository: "usb" }],
  ["GET /v1/backups/find", { repository: "usb", name: "never" }, 404],
  ["POST /v1/backups/{backup}/restore", { ...noBackup, as: "old" }, 404],
  ["POST /v1/backups/{backup}/lock", { ...noBackup, until: inAnHour }, 404],
  ["POST /v1/backups/{backup}/delete", noBackup, 404],
  ["POST /v1/repositories/{name}/prune", { name: "usb" }],
  ["POST /v1/repositories/{name}/verify", { name: "usb" }],
  ["GET /v1/jobs", {}],
  ["POST /v1/repositories/{name}/forget", { name: "usb" }],
  ["POST /v1/volumes/{name}/delete", { name: "a" }],
  ["GET /v1/deleted-volumes", {}],
  ["POST /v1/deleted-volumes/{volume}/restore", { volume: "a", as: "b" }],
  ["POST /v1/volumes/{name}/delete", { name: "b" }],
  ["POST /v1/deleted-volumes/{volume}/destroy", { volume: "b" }],
  ["GET /v1/bricks", {}],
  ["GET /v1/bricks/{number}", { number: 2 }],
  ["GET /v1/bricks/{number}/can-stop", { number: 2, machine: true }],
  ["POST /v1/bricks/{number}/drain", { number: 3 }],
  ["POST /v1/bricks/{number}/drain", { number: 3, cancel: true }],
  ["POST /v1/bricks/{number}/use", { number: 3 }],
  ["POST /v1/bricks/{number}/remove", { number: 3 }, 409],
  ["POST /v1/join-tokens", { minutes: 5 }],
  ["POST /v1/bricks/{number}/upgrade", { number: 3 }],
  ["POST /v1/bricks/{number}/restart", { number: 3, boot: 0 }],
  ["POST /v1/upgrade/finish", {}],
  ["GET /v1/secret", {}],
  ["GET /v1/secret/recovery-key", {}],
  ["POST /v1/secret/rotate", { without: [2] }, 409],
  ["POST /v1/force-quorum", { lost: [2] }, 409],
  ["POST /v1/receivers", { name: "ops", kind: "json", url: "ftp://127.0.0.1" }, 400],
  ["POST /v1/receivers", { name: "ops", kind: "json", url: "http://127.0.0.1:1/hook" }],
  ["GET /v1/date", {}],
  ["GET /v1/scrape-targets", {}],
  ["GET /v1/traces", {}],
  ["GET /v1/receivers", {}],
  ["POST /v1/receivers/{name}/test", { name: "ops" }],
  ["POST /v1/receivers/{name}/remove", { name: "ops" }],
  ["GET /v1/certificate", {}, 404],
  ["POST /v1/certificate", { chain: "PEM", key: "PEM" }, 400],
  ["POST /v1/certificate/make", { names: ["storage.example"] }],
  ["GET /v1/certificate", {}],
  ["GET /v1/users", {}],
  ["POST /v1/api-tokens", { name: "nightly", role: "admin", days: 1 }],
  ["GET /v1/api-tokens", {}],
  ["POST /v1/api-tokens/{name}/bind", { name: "nightly", client: "d".repeat(32) }],
  ["POST /v1/api-tokens/{name}/remove", { name: "nightly" }],
  ["GET /v1/credentials", {}],
  [
    "POST /v1/credentials/{id}/revoke",
    (made) => ({ id: made.get("POST /v1/join-tokens")!.body.token.split("-")[1] }),
  ],
  ["GET /v1/audit", { limit: 100 }],
  ["POST /v1/login-links", {}],
  ["POST /v1/session/first", (made) => ({ name: "ada", password, code: codeIn(made) })],
  ["POST /v1/session", { name: "ada", password }],
  ["POST /v1/session/password", { password, newPassword: `${password}s` }],
  ["POST /v1/session/end", {}],
  ["POST /v1/session", { name: "ada", password: `${password}s` }],
  ["POST /v1/users/{name}/set", { name: "ada", role: "admin" }],
  ["POST /v1/users/{name}/remove", { name: "ada" }],
];

/** The recovery key in the repository's recovery file. */
function keyIn(made: Map<string, Answer>): string {
  return /AGE-SECRET-KEY-\w+/.exec(made.get("POST /v1/repositories")!.body.recoveryFile)![0];
}

function codeIn(made: Map<string, Answer>): string {
  return made.get("POST /v1/login-links")!.body.links[0].split("#")[1];
}

test("every route's reply or refusal matches its schema", async () => {
  const jsonRoutes = Object.entries(routes).filter(([, row]) => !row.isStream && !row.isBytes);
  const left = new Set(jsonRoutes.map(([name]) => name));
  const made = new Map<string, Answer>();
  const link = { name: "owner", password, code: cluster.dashboardLink.split("#")[1] };
  let { session } = await call("POST /v1/session/first", link, {});
  for (const [name, fields, status = 200] of calls) {
    left.delete(name);
    const given = typeof fields === "function" ? fields(made) : fields;
    const answer = await call(name, given, session);
    assert.equal(answer.status, status, `${name}: ${JSON.stringify(answer.body)}`);
    const schema = status === 200 ? routes[name].reply : fault;
    if (status === 200 && name.startsWith("POST")) delete answer.body.warnings;
    assert.deepEqual(schema.parse(answer.body), answer.body, name);
    made.set(name, answer);
    if ("cookie" in answer.session) session = answer.session;
  }
  assert.deepEqual([...left], []);
});

test("the OpenAPI description has every route, and no dangling reference", async () => {
  const { body } = await ask(1, "GET", "/v1/openapi.json");
  for (const name of Object.keys(routes)) {
    const [method, path] = name.split(" ");
    assert.ok(body.paths[path!][method!.toLowerCase()], name);
  }
  const named = JSON.stringify(body).matchAll(/"#\/components\/schemas\/(\w+)"/g);
  for (const [, name] of named) assert.ok(body.components.schemas[name!], name);
});

test("a sign-in session survives its brick's death; unauthorized requests are refused", async () => {
  const links = JSON.parse(await cluster.endisk("login", "--json")).links as string[];
  const [, code] = links[0]!.split("#");
  const input = { code, name: "ada", password };
  const { session } = await ask(3, "POST", "/v1/session/first", { input });
  const token = (await cluster.endisk("api-token", "add", "nightly")).trim();
  const bearer = { authorization: `Bearer ${token}` };
  cluster.kill(3);

  const statusOf = async (method: string, path: string, headers: Headers, body?: object) =>
    (await ask(2, method, path, { headers, ...(body !== undefined && { input: body }) })).status;
  const off = { mode: "off" };
  const own = `http://${cluster.api(2)}`;
  assert.equal(await statusOf("POST", "/v1/rebalance", { ...session, origin: own }, off), 200);
  assert.equal(await statusOf("GET", "/v1/overview", bearer), 200);
  assert.equal(await statusOf("GET", "/v1/overview", {}), 401);
  assert.equal(await statusOf("POST", "/v1/rebalance", bearer, off), 403);
  assert.equal(
    await statusOf("POST", "/v1/rebalance", { ...session, origin: "http://x.y" }, off),
    403,
  );
  assert.equal(await statusOf("GET", "/v1/overview", { ...session, host: "evil.example" }), 403);
  assert.equal(await statusOf("GET", "/", { host: "evil.example" }), 403);

  const { body } = await ask(1, "GET", "/v1/events?limit=1000", { headers: session });
  const byAda = body.items.filter(({ by }: { by?: string }) => by === "ada from 127.0.0.1");
  assert.ok(byAda.length > 0);

  assert.equal(await statusOf("POST", "/v1/session/end", session, {}), 200);
  assert.equal((await ask(1, "GET", "/v1/session", { headers: session })).status, 401);
});
