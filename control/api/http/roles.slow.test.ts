import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { type TestContext, test } from "node:test";
import { type Role, roles } from "../../../brick/cluster/records/accounts.ts";
import { stats } from "../../health/testing/healthy-input.ts";
import { type BrickStats, brickStatsMessage } from "../../node/brick-stats.ts";
import { red, SnapshotScene } from "../../state/testing/snapshot-scene.ts";
import { secretHash } from "../accounts/secrets.ts";
import { listenApiFront } from "../api-front-io.ts";
import { auditText } from "../audit/audit-text.ts";
import { recordedTexts } from "../audit/audited.ts";
import { type Api, apiOver, type RouteName, replyIn } from "../client/api-call.ts";
import { StubNode } from "../testing/stub-node.ts";
import { httpApi } from "./http-api-io.ts";
import { routes } from "./routes.ts";

/** What each role can do over HTTP, and what the audit log then says. */

const password = "correct horse";

/** Serves a stub brick. Each role has an API token whose name and secret are that role. */
async function serve(t: TestContext, stub = new StubNode()) {
  for (const role of roles) {
    const token = { hash: secretHash(role), name: role, role, expiresMs: 0, nowMs: 1 };
    stub.cluster.ok({ type: "addApiToken", ...token });
  }
  const metrics = async () => "";
  const server = await listenApiFront({
    host: "127.0.0.1",
    port: 0,
    metrics,
    health: () => ({ ready: true, facts: {} }),
    tls: { clusterSecret: () => Buffer.alloc(32), certificate: () => null },
    http: httpApi({ node: stub.node, random: randomBytes, isOurName: () => false, metrics }),
    log: () => {},
  });
  t.after(() => server.close());
  const url = `http://127.0.0.1:${server.port}`;
  const send = (token: string, method: string, path: string, body: string) => {
    const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
    return fetch(`${url}${path}`, { method, headers, ...(method === "POST" && { body }) });
  };
  const as = (token: string): Api =>
    apiOver(async ({ method, path, body }) => {
      const reply = await send(token, method, path, body);
      return replyIn(reply.status, await reply.text());
    });
  return { stub, url, send, as };
}

async function must<Value>(asked: Promise<{ ok: true; value: Value } | { ok: false }>) {
  const reply = await asked;
  assert.ok(reply.ok, JSON.stringify(reply));
  return reply.value;
}

/** The policy, stated apart from the table of routes. The first match counts. */
const policy: readonly (readonly [RegExp, Role | null])[] = [
  [/^POST \/v1\/session(?:\/first)?$/, null],
  [/^POST \/v1\/session\/(?:password|end)$/, "viewer"],
  [/^GET \/v1\/(?:audit|credentials|receivers|traces|secret\/recovery-key)$/, "admin"],
  [/^GET .*\/recovery-file$/, "admin"],
  [/^GET \/v1\/snapshots\/\{name\}\/(?:data|changes)$/, "operator"],
  [/ \/v1\/mounts\b/, "operator"],
  [/^GET /, "viewer"],
  [/^POST .*\/move$/, "admin"],
  [
    /^POST \/v1\/(?:volumes|deleted-volumes|snapshots|schedules|hosts|discovery-chap)\b/,
    "operator",
  ],
  [/^POST \/v1\/(?:backups|backup-schedules)\b/, "operator"],
  [/^POST \/v1\/repositories\/\{name\}\/(?:test|prune|verify)$/, "operator"],
  [/^POST \/v1\/api-tokens\/\{name\}\/bind$/, "operator"],
  [/^POST /, "admin"],
];

test("every route admits exactly the roles that the policy names, and audits the others", async (t) => {
  const { stub, send } = await serve(t);
  const callers = ["stranger", "viewer", "operator", "admin"];
  for (const name of Object.keys(routes) as RouteName[]) {
    const needed = policy.find(([pattern]) => pattern.test(name))![1] ?? "stranger";
    const [method, path] = name.split(" ") as [string, string];
    for (const [rank, caller] of callers.entries()) {
      const isAllowed = rank >= callers.indexOf(needed);
      if (isAllowed && routes[name].isStream) continue;
      stub.audited.length = 0;
      // The unknown field stops an admitted request before it has any effect.
      const { status } = await send(caller, method, `${path}?unknown=1`, "{}");
      assert.equal(status, isAllowed ? 400 : rank === 0 ? 401 : 403, `${caller}: ${name}`);
      const isPlainRead = method === "GET" && needed === "viewer" && isAllowed;
      const actions = stub.audited.map(({ action }) => action);
      assert.deepEqual(actions, isPlainRead ? [] : [name]);
    }
  }
  assert.deepEqual(stub.submitted, []);
});

/** The routes that are open to projects, stated apart from the table of routes. */
const forProjects = [
  / \/v1\/mounts\b/,
  /^POST \/v1\/api-tokens\/\{name\}\/bind$/,
  /^GET \/v1\/backup-(?:status|schedules)\b/,
  /^GET \/v1\/(?:overview|live|space|top|history|events|jobs|codes|date|backups\/unrestored|projects|projects\/\{name\})$/,
  /^\w+ \/v1\/(?:volumes|deleted-volumes|snapshots|schedules|journals|hosts|session)\b(?!.*\/(?:pin|move|digests|limits?)$)/,
];

test("a project's token is admitted to exactly the routes that the policy names", async (t) => {
  const { stub, send } = await serve(t);
  stub.cluster.ok({ type: "createProject", name: "lab" });
  const token = { hash: secretHash("lab"), name: "lab", expiresMs: 0, nowMs: 1, project: "lab" };
  assert.equal(stub.cluster.refused({ type: "addApiToken", ...token, role: "admin" }), "bad_value");
  stub.cluster.ok({ type: "addApiToken", ...token, role: "operator" });
  for (const name of [...Object.keys(routes), "GET /metrics"]) {
    if (name === "GET /v1/live") continue;
    const [method, path] = name.split(" ") as [string, string];
    const { status } = await send("lab", method, `${path}?unknown=1`, "{}");
    assert.equal(status, forProjects.some((pattern) => pattern.test(name)) ? 400 : 403, name);
  }
});

test("an operator's token binds itself, and no other token", async (t) => {
  const { as } = await serve(t);
  const bind = (name: string) =>
    as("operator")("POST /v1/api-tokens/{name}/bind", { name, client: "d".repeat(32) });
  await must(bind("operator"));
  const other = await bind("viewer");
  assert.equal(other.ok || other.fault.code, "forbidden");
});

test("opening the dashboard before signing in is not audited", async (t) => {
  const { stub, url } = await serve(t);
  assert.equal((await fetch(`${url}/v1/session`)).status, 401);
  assert.deepEqual(stub.audited, []);
});

test("an operator can neither end a lock nor lower the copies that it protects", async (t) => {
  const scene = new SnapshotScene();
  const id = scene.take("monday", [red]);
  scene.ok({ type: "lockSnapshot", id, untilMs: scene.state.wallTimeMs + 86_400_000 });
  // A lock needs the bricks' dates. The space in their reports is too little for a third copy.
  let report: BrickStats | null = stats;
  const request = async (_brick: number, message: unknown) =>
    message === brickStatsMessage ? report : null;
  const { stub, as } = await serve(t, new StubNode(scene.state, { calls: { request } }));
  const operator = as("operator");
  const until = new Date(scene.state.wallTimeMs + 1000).toISOString();
  const attempts = [
    await operator("POST /v1/volumes/{name}/set", { name: "red", copies: 1 }),
    await operator("POST /v1/volumes/{name}/delete", { name: "red", force: true, now: true }),
    await operator("POST /v1/volumes/{name}/delete", { name: "red", force: true }),
    await operator("POST /v1/snapshots/{name}/delete", { name: "monday" }),
    await operator("POST /v1/snapshots/{name}/lock", { name: "monday", until }),
  ];
  for (const reply of attempts) assert.match(reply.ok ? "" : reply.fault.message, /is locked/);
  report = null;
  await must(operator("POST /v1/volumes/{name}/set", { name: "red", copies: 3 }));
  await must(operator("POST /v1/volumes/{name}/set", { name: "green", copies: 1 }));
  await must(as("admin")("POST /v1/volumes/{name}/set", { name: "red", copies: 2 }));
  stub.cluster.wait(86_400_000);
  await must(operator("POST /v1/volumes/{name}/set", { name: "red", copies: 1 }));
});

test("a token expires by the cluster's date, whatever the brick's clock says", async (t) => {
  const { stub, as } = await serve(t);
  const { token } = await must(as("admin")("POST /v1/api-tokens", { name: "ci", days: 1 }));
  stub.skewMs = 2 * 86_400_000;
  await must(as(token)("GET /v1/session"));
  stub.wallMs += 86_400_000;
  stub.skewMs = -86_400_000;
  assert.equal((await as(token)("GET /v1/session")).ok, false);
});

test("what a token makes is listed with its maker, expires with it, and ends with it", async (t) => {
  const { stub, as } = await serve(t);
  const admin = as("admin");
  const parent = await must(admin("POST /v1/api-tokens", { name: "ci", role: "admin", days: 1 }));
  stub.wallMs += 86_400_000 - 120_000;
  const child = await must(as(parent.token)("POST /v1/api-tokens", { name: "child" }));
  await must(as(parent.token)("POST /v1/login-links"));
  await must(as(parent.token)("POST /v1/join-tokens"));
  const { items } = await must(admin("GET /v1/credentials"));
  const made = items.filter(({ madeBy }) => madeBy === "API token ci");
  assert.deepEqual(
    made.map(({ kind, validUntil }) => [kind, validUntil]),
    ["API token", "join token", "login link"].map((kind) => [kind, parent.validUntil]),
  );
  await must(as(child.token)("GET /v1/users"));
  const { id } = items.find(({ name }) => name === "ci")!;
  const { revoked } = await must(admin("POST /v1/credentials/{id}/revoke", { id }));
  const others = [`login link ${made[2]!.id}`, `join token ${made[1]!.id}`];
  assert.deepEqual(revoked, ["API token ci", "API token child", ...others]);
  assert.equal((await as(child.token)("GET /v1/users")).ok, false);
});

test("a brick that learns of a revocation while it catches up refuses the change", async (t) => {
  const { stub, as } = await serve(t);
  const before = stub.cluster.state;
  stub.node.control.leaseValid = () => false;
  stub.node.control.refresh = async () => {
    stub.cluster.run({ type: "removeApiToken", name: "admin" });
    return true;
  };
  const attempts = [
    () => as("admin")("POST /v1/rebalance", { mode: "off" }),
    () => as("admin")("POST /v1/secret/rotate"),
  ];
  for (const attempt of attempts) {
    stub.cluster.state = before;
    const reply = await attempt();
    assert.equal(reply.ok || reply.fault.code, "sign_in");
  }
  assert.deepEqual(stub.submitted, []);
});

test("a refused request for the metrics is audited", async (t) => {
  const { stub, send } = await serve(t);
  await send("guessed", "GET", "/metrics", "");
  await send("viewer", "GET", "/metrics", "");
  assert.deepEqual(stub.audited, [
    { from: "127.0.0.1", action: "GET /metrics", outcome: "sign_in" },
  ]);
});

test("a guessed name does not reach the brick's log", async (t) => {
  const { stub, as } = await serve(t);
  const lines: string[] = [];
  Object.assign(stub.node.platform, { log: (line: string) => lines.push(line) });
  const guess = () => as("stranger")("POST /v1/session", { name: "\u009b2J", password });
  await Promise.all(Array.from({ length: 5 }, guess));
  assert.equal(lines[0], "api: 127.0.0.1 tries passwords for an unknown user, and is slowed down");
});

test("the audit log says who did what, and neither it nor a refusal shows a secret", async (t) => {
  const { stub, as } = await serve(t);
  const [stranger, admin] = [as("stranger"), as("admin")];
  const { links } = await must(admin("POST /v1/login-links", { role: "operator" }));
  const code = links[0]!.split("#")[1]!;
  const weak = await stranger("POST /v1/session/first", {
    code,
    name: "ada",
    password: "aaaaaaaaaa",
  });
  assert.match(weak.ok ? "" : weak.fault.message, /too easy to guess/);
  const change = await admin("POST /v1/session/password", { password, newPassword: "hunter2" });
  assert.doesNotMatch(JSON.stringify(change), /hunter2/);
  await must(stranger("POST /v1/session/first", { code, name: "ada", password }));
  await stranger("POST /v1/session", { name: "ada", password: "wrong horse" });
  await stranger("POST /v1/session", { name: password, password: "ada" });
  await admin("POST /v1/api-tokens/{name}/remove", { name: "a-pasted-secret" });
  const host = "iqn.2026-12.example:db";
  const mutual = { user: "disks", secret: "the target's secret" };
  const chap = { secret: "the host's secret", mutual };
  await must(as("operator")("POST /v1/hosts", { name: host, chap }));
  await admin("POST /v1/certificate", { chain: "PEM", key: "a private key" });
  const byAdmin = { who: "API token admin", role: "admin" };
  const byOperator = { who: "API token operator", role: "operator" };
  const ada = { name: "ada" };
  const expected = [
    {
      ...byAdmin,
      action: "POST /v1/login-links",
      fields: { role: "operator", minutes: 10 },
      outcome: "ok",
    },
    { action: "POST /v1/session/first", outcome: "invalid" },
    { ...byAdmin, action: "POST /v1/session/password", outcome: "invalid" },
    {
      who: "user ada",
      role: "operator",
      action: "POST /v1/session/first",
      fields: ada,
      outcome: "ok",
    },
    { action: "POST /v1/session", fields: ada, outcome: "sign_in" },
    { action: "POST /v1/session", outcome: "sign_in" },
    { ...byAdmin, action: "POST /v1/api-tokens/{name}/remove", outcome: "not_found" },
    {
      ...byOperator,
      action: "POST /v1/hosts",
      fields: { name: host, replace: false, existOk: false },
      outcome: "ok",
    },
    { ...byAdmin, action: "POST /v1/certificate", outcome: "invalid" },
  ];
  assert.deepEqual(
    stub.audited,
    expected.map((entry) => ({ ...entry, from: "127.0.0.1" })),
  );
});

test("the audit log names what a refused call was about, but no unknown name", async (t) => {
  const scene = new SnapshotScene();
  const { stub, as } = await serve(t, new StubNode(scene.state));
  for (const name of ["red", red, "a-pasted-secret"]) {
    await as("viewer")("POST /v1/volumes/{name}/delete", { name });
  }
  assert.deepEqual(
    stub.audited.map((draft) => auditText({ id: "", at: "", brick: 1, ...draft })),
    ["red", "red", "(unknown)"].map((name) => `POST /v1/volumes/${name}/delete`),
  );
});

test("the audit log names what each route's path names", () => {
  const fields = Object.keys(routes).flatMap((name) => name.match(/(?<=\{)\w+/g) ?? []);
  // Numbers are always recorded.
  const left = new Set(fields.filter((field) => field !== "number" && !recordedTexts.has(field)));
  assert.deepEqual([...left], []);
});

test("reads of one snapshot are audited alike, whatever part they read", async (t) => {
  const data = Buffer.alloc(65_536);
  const reader = { sizeBytes: 2 ** 20, read: async () => [data], confirm: async () => true };
  const snapshots = [{ id: "1", name: "monday", volumes: { a: {} } }] as never;
  const parts = { volumes: { openSnapshot: () => reader } };
  const { stub, send } = await serve(t, new StubNode({ snapshots }, parts));
  for (const offset of [0, 512]) {
    await send("operator", "GET", `/v1/snapshots/monday/data?offset=${offset}&length=512`, "");
  }
  const read = { action: "GET /v1/snapshots/{name}/data", fields: { name: "monday" } };
  const by = { who: "API token operator", role: "operator", from: "127.0.0.1" };
  assert.deepEqual(stub.audited, Array(2).fill({ ...by, ...read, outcome: "ok" }));
});
