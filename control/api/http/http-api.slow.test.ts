import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import {
  type Accounts,
  noAccounts,
  sessionIdleMsMax,
} from "../../../brick/cluster/records/accounts.ts";
import { waitFor } from "../../../test/harness/wait-io.ts";
import { hashPassword, secretHash } from "../accounts/secrets.ts";
import { listenApiFront } from "../api-front-io.ts";
import { requestBytesMax } from "../call-limits.ts";
import { StubNode } from "../testing/stub-node.ts";
import { CallShares, runningCallsMax } from "./call-shares-io.ts";
import { httpApi } from "./http-api-io.ts";

const password = "correct horse";

/** Runs the HTTP server on a stub brick with these accounts. */
async function withApi(
  accounts: Accounts,
  run: (api: {
    ask(path: string, init?: RequestInit): Promise<Response>;
    stub: StubNode;
  }) => Promise<void>,
  stub = new StubNode(),
): Promise<void> {
  stub.cluster.state = { ...stub.cluster.state, accounts };
  const serve = httpApi({
    node: stub.node,
    random: (bytes) => Buffer.alloc(bytes, 9),
    isOurName: () => false,
    metrics: async () => "",
  });
  const server = await listenApiFront({
    host: "127.0.0.1",
    port: 0,
    metrics: async () => "",
    health: () => ({ ready: true, facts: {} }),
    tls: { clusterSecret: () => Buffer.alloc(32), certificate: () => null },
    http: serve,
    log: () => {},
  });
  const { port } = server;
  try {
    await run({
      ask: (path, init) => fetch(`http://127.0.0.1:${port}${path}`, init),
      stub,
    });
  } finally {
    await server.close();
  }
}

const post = (body: object, headers = {}): RequestInit => ({
  method: "POST",
  headers: { "content-type": "application/json", ...headers },
  body: JSON.stringify(body),
});

const random = (bytes: number) => Buffer.alloc(bytes, 5);
const users = {
  ada: { role: "viewer", password: await hashPassword(password, random), madeMs: 1 },
} as const;

test("the cookie is HttpOnly and SameSite, and wrong passwords are throttled", async () => {
  await withApi({ ...noAccounts, users }, async ({ ask, stub }) => {
    const signIn = (given: string) => ask("/v1/session", post({ name: "ada", password: given }));
    const right = await signIn(password);
    assert.deepEqual(await right.json(), { user: "ada", role: "viewer" });
    const cookie = right.headers.get("set-cookie")!;
    assert.match(cookie, /^endisk-01234567=[\w-]{22}; Path=\/; HttpOnly; SameSite=Strict$/);
    assert.ok(
      !JSON.stringify(stub.submitted).includes(cookie.slice(16, 38)),
      "only its hash is kept",
    );
    const statuses: number[] = [];
    for (let at = 0; at < 6; at += 1) statuses.push((await signIn("wrong horse")).status);
    assert.deepEqual(statuses, [401, 401, 401, 401, 401, 429]);
    assert.equal((await signIn(password)).status, 429);
  });
});

test("the cookie alone, which other ports of the host get too, is no session", async () => {
  await withApi({ ...noAccounts, users }, async ({ ask }) => {
    const { headers } = await ask("/v1/session", post({ name: "ada", password }));
    const cookie = { cookie: headers.get("set-cookie")!.split(";")[0]! };
    const key = { "endisk-session-key": headers.get("endisk-session-key")! };
    const statusWith = async (headers: Record<string, string>) =>
      (await ask("/v1/session", { headers })).status;
    assert.equal(await statusWith({ ...cookie, ...key }), 200);
    assert.equal(await statusWith(cookie), 401);
    assert.equal(await statusWith(key), 401);
  });
});

test("a brick that lags accepts a new token, login link, password and session", async () => {
  await withApi(noAccounts, async ({ ask, stub }) => {
    const older = stub.cluster.state;
    const accepted = async (path: string, init: RequestInit) => {
      stub.lagAt(older);
      const reply = await ask(path, init);
      assert.equal(reply.status, 200, path);
      return reply;
    };
    const token = { hash: secretHash("new"), name: "new", role: "admin", expiresMs: 0 } as const;
    stub.cluster.ok({ type: "addApiToken", ...token, nowMs: 1 });
    const bearer = { authorization: "Bearer new" };
    await accepted("/metrics", { headers: bearer });
    const links = await (await accepted("/v1/login-links", post({}, bearer))).text();
    const code = /#([\w-]+)/.exec(links)![1];
    await accepted("/v1/session/first", post({ code, name: "ada", password }));
    const { headers } = await accepted("/v1/session", post({ name: "ada", password }));
    const cookie = headers.get("set-cookie")!.split(";")[0]!;
    const key = headers.get("endisk-session-key")!;
    await accepted("/v1/session", { headers: { cookie, "endisk-session-key": key } });
  });
});

test("a caller that hangs up during the catch-up waits no longer, and is audited", async () => {
  await withApi(noAccounts, async ({ ask, stub }) => {
    const token = { hash: secretHash("spy"), name: "spy", role: "viewer", expiresMs: 0 } as const;
    stub.cluster.ok({ type: "addApiToken", ...token, nowMs: 1 });
    const caller = new AbortController();
    stub.node.control.refresh = () => new Promise(() => caller.abort());
    const headers = { authorization: "Bearer spy" };
    await assert.rejects(ask("/v1/traces", { headers, signal: caller.signal }));
    for (let polls = 0; polls < 1000 && stub.audited.length === 0; polls += 1) await sleep(10);
    const entries = stub.audited.map(({ role, action, outcome }) => [role, action, outcome]);
    assert.deepEqual(entries, [["viewer", "GET /v1/traces", "forbidden"]]);
  });
});

test("a brick that cannot catch up sends an unknown token to another brick", async () => {
  await withApi(noAccounts, async ({ ask, stub }) => {
    const init = { headers: { authorization: "Bearer unknown" } };
    assert.equal((await ask("/v1/volumes", init)).status, 401);
    stub.hasQuorum = false;
    const error = { code: "unavailable", askAnother: true };
    assert.partialDeepStrictEqual(await (await ask("/v1/volumes", init)).json(), { error });
  });
});

test("an account's calls wait for their share, and a revocation ends those that wait", async (t) => {
  const tokens = Object.fromEntries(
    ["a", "b"].map((name) => [
      secretHash(name),
      { name, role: "viewer", madeMs: 1, expiresMs: 0 } as const,
    ]),
  );
  await withApi({ ...noAccounts, tokens }, async ({ ask, stub }) => {
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const queued = t.mock.method(CallShares.prototype, "run");
    const refresh = t.mock.method(stub.node.control, "refresh", () => promise);
    const statusOf = async (token: string, path: string) =>
      (await ask(path, { headers: { authorization: `Bearer ${token}` } })).status;
    const calls = Array.from({ length: runningCallsMax + 2 }, () => statusOf("a", "/v1/events"));
    await waitFor("the share is used up", () => refresh.mock.callCount() >= runningCallsMax);
    assert.equal(await statusOf("b", "/v1/session"), 200);
    await waitFor("the other calls wait", () => {
      assert.equal(refresh.mock.callCount(), runningCallsMax, "calls run beyond the share");
      return queued.mock.callCount() > calls.length;
    });
    stub.cluster.ok({ type: "removeApiToken", name: "a" });
    resolve(true);
    assert.equal((await Promise.all(calls)).filter((status) => status === 401).length, 2);
  });
});

test("a session is renewed occasionally, not by every request, and expires when idle", async () => {
  const usedMs = 1_790_000_000_000;
  const sessions = { [secretHash("secret")]: { user: "ada", from: "::1", madeMs: usedMs, usedMs } };
  await withApi({ ...noAccounts, users, sessions }, async ({ ask, stub }) => {
    const look = async () =>
      (await ask("/v1/session", { headers: { cookie: "endisk-01234567=secret" } })).status;
    for (let at = 0; at < 5; at += 1) assert.equal(await look(), 200);
    assert.deepEqual(
      stub.submitted.map(({ command }) => command),
      [],
    );
    stub.wallMs += sessionIdleMsMax / 2;
    assert.equal(await look(), 200);
    assert.deepEqual(
      stub.submitted.map(({ command }) => command),
      [{ type: "noteSession", hash: secretHash("secret"), nowMs: stub.wallMs }],
    );
    stub.wallMs = stub.wallMs + sessionIdleMsMax + 1;
    assert.equal(await look(), 401);
  });
});

test("an oversized request body is refused, and the client receives the error", async () => {
  await withApi({ ...noAccounts, users }, async ({ ask }) => {
    const reply = await ask("/v1/session", post({ name: "a".repeat(200 * requestBytesMax) }));
    assert.equal(reply.status, 413);
    assert.match(await reply.text(), /the body is larger than 65536 bytes/);
  });
});

test("a caller that hangs up in the middle of a request leaves nothing in the log", async (t) => {
  await withApi({ ...noAccounts, users }, async ({ ask, stub }) => {
    const log = t.mock.method(stub.node.platform, "log");
    const body = new ReadableStream({ start: (stream) => stream.enqueue(Buffer.from("{")) });
    const cut = { ...post({}), body, duplex: "half", signal: AbortSignal.timeout(500) } as const;
    await assert.rejects(ask("/v1/session", cut));
    assert.equal((await ask("/v1/session")).status, 401);
    assert.equal(log.mock.callCount(), 0);
  });
});

test("an operator gets a snapshot's data as raw bytes, and a viewer is refused", async () => {
  const data = Buffer.from([...new Array(3000).keys()]);
  const reader = { sizeBytes: 2 ** 20, read: async () => [data], confirm: async () => true };
  const snapshots = [{ id: "1", name: "monday", volumes: { a: {} } }] as never;
  const stub = new StubNode({ snapshots }, { volumes: { openSnapshot: () => reader } });
  const roles = ["viewer", "operator"] as const;
  const tokens = Object.fromEntries(
    roles.map((role) => [secretHash(role), { name: role, role, madeMs: 1, expiresMs: 2e12 }]),
  );
  const ask = "/v1/snapshots/monday/data?offset=0&length=3000";
  await withApi(
    { ...noAccounts, users, tokens },
    async (api) => {
      const by = (secret: string) =>
        api.ask(ask, { headers: { authorization: `Bearer ${secret}` } });
      assert.equal((await by("viewer")).status, 403);
      const reply = await by("operator");
      assert.equal(reply.headers.get("content-type"), "application/octet-stream");
      assert.deepEqual(Buffer.from(await reply.arrayBuffer()), data);
    },
    stub,
  );
});

test("replies have no-store, nosniff and a strict content security policy", async () => {
  await withApi(noAccounts, async ({ ask }) => {
    const { headers } = await ask("/v1/openapi.json");
    assert.equal(headers.get("cache-control"), "no-store");
    assert.match(headers.get("content-security-policy")!, /^default-src 'none'; script-src 'self'/);
    assert.equal(headers.get("x-content-type-options"), "nosniff");
  });
});
