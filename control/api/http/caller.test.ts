import assert from "node:assert/strict";
import { test } from "node:test";
import { type Accounts, sessionIdleMsMax } from "../../../brick/cluster/records/accounts.ts";
import { secretHash } from "../accounts/secrets.ts";
import { type CallerDeps, callerOf, type RequestFacts } from "./caller.ts";
import { mayCall } from "./dispatch.ts";

const nowMs = 1_790_000_000_000;
const accounts: Accounts = {
  users: { ada: { role: "admin", password: { salt: "", hash: "" }, madeMs: 1 } },
  sessions: {
    [secretHash("fresh")]: {
      user: "ada",
      from: "::1",
      madeMs: nowMs,
      usedMs: nowMs - sessionIdleMsMax,
    },
    [secretHash("old")]: {
      user: "ada",
      from: "::1",
      madeMs: nowMs,
      usedMs: nowMs - sessionIdleMsMax - 1,
    },
    [secretHash("widowed")]: { user: "bob", from: "::1", madeMs: nowMs, usedMs: nowMs },
  },
  tokens: {
    [secretHash("lasting")]: { name: "backup", role: "viewer", madeMs: 1, expiresMs: 0 },
    [secretHash("ended")]: { name: "trial", role: "viewer", madeMs: 1, expiresMs: nowMs },
  },
  links: {},
};

type Headers = RequestFacts["headers"];

function ask(headers: Headers, changed: Partial<RequestFacts & CallerDeps> = {}): string {
  const facts: RequestFacts = {
    method: "GET",
    headers: { host: "10.0.0.1:3280", ...headers },
    remote: "10.0.0.5",
    publicOrigin: null,
    isEncrypted: true,
    memberName: () => null,
    ...changed,
  };
  const isOurName = (name: string) => name === "brick1.example";
  const deps = { accounts, nowMs, isOurName, cookieName: "c" };
  const caller = callerOf(facts, { ...deps, ...changed });
  if (caller === null) return "nobody";
  return "role" in caller ? `${caller.role}: ${caller.by}` : caller.message;
}

test("a session cookie authenticates its user until it has been idle for 12 hours", () => {
  assert.equal(ask({ cookie: "a=1; c=fresh; d=old" }), "admin: ada from 10.0.0.5");
  for (const cookie of ["c=old", "c=widowed", "c=guessed", "x=fresh", "cc=fresh", "c="]) {
    assert.equal(ask({ cookie }), "nobody", cookie);
  }
});

test("an API token authenticates its caller, whatever the Host header is", () => {
  const authorization = "Bearer lasting";
  assert.equal(ask({ authorization }), "viewer: API token backup from 10.0.0.5");
  assert.equal(ask({ authorization, host: "storage" }), "viewer: API token backup from 10.0.0.5");
  for (const text of ["Bearer ended", "Bearer guessed"]) {
    assert.match(
      ask({ authorization: text, cookie: "c=fresh" }),
      /wrong, was removed, or has expired/,
    );
  }
});

test("the name that the command line claims cannot forge a line of the events", () => {
  assert.equal(ask({}, { memberName: () => "eve\n\u009b1A\u202e" }), "admin: eve??1A?");
});

test("cross-site requests are refused even with a valid cookie", () => {
  const cookie = "c=fresh";
  const post = { cookie, "content-type": "application/json; charset=utf-8" };
  const own = "https://10.0.0.1:3280";
  const yes = "admin: ada from 10.0.0.5";
  const no =
    "pages of other sites may not use this API; a reverse proxy must pass on the Host of `--public-url`";
  assert.equal(ask({ ...post, origin: own }, { method: "POST" }), yes);
  assert.equal(ask({ ...post, "sec-fetch-site": "same-origin" }, { method: "POST" }), yes);
  const foreign = ["https://evil.example", "http://10.0.0.1:3280", "https://10.0.0.1:8080", "null"];
  for (const origin of foreign)
    assert.equal(ask({ ...post, origin }, { method: "POST" }), no, origin);
  for (const site of ["cross-site", "same-site"]) {
    assert.equal(ask({ cookie, "sec-fetch-site": site }), no, site);
  }
  for (const type of ["text/plain", "application/x-www-form-urlencoded", "application/jsonp"]) {
    const message = "send the header `content-type: application/json`";
    assert.equal(ask({ cookie, "content-type": type }, { method: "POST" }), message, type);
  }
});

test("a browser's Host header must be an IP address or a known name of the brick", () => {
  const cookie = "c=fresh";
  const known = ["brick1.example", "Brick1.Example:3280", "[2001:db8::1]:3280", "localhost"];
  for (const host of known) assert.match(ask({ cookie, host }), /^admin/, host);
  const wrong = ["evil.example", "brick1.example.evil.example", "10.0.0.1.evil.example", "", "a/b"];
  for (const host of wrong)
    assert.match(ask({ cookie, host }), /^this brick is not known as/, host);
});

test("behind a proxy, only pages of the public address may use the API", () => {
  const proxied = { isEncrypted: false, publicOrigin: "https://storage.example" };
  const from = (origin: string) =>
    ask({ cookie: "c=fresh", host: "storage.example", origin }, proxied);
  assert.match(from("https://storage.example"), /^admin/);
  assert.match(from("http://storage.example"), /^pages of other sites/);
});

test("each route requires its role, and anonymous callers reach only open routes", () => {
  const status = (role: "viewer" | "admin" | null, caller: Parameters<typeof mayCall>[1]) =>
    mayCall({ role }, caller)?.status ?? 200;
  const viewer = { role: "viewer", by: "", account: null, session: null } as const;
  const admin = { role: "admin", by: "", account: null, session: null } as const;
  const foreign = { code: "forbidden", message: "" } as const;
  const oldToken = { code: "sign_in", message: "" } as const;
  const callers = [null, viewer, admin, foreign, oldToken];
  assert.deepEqual(
    callers.map((caller) => status(null, caller)),
    [200, 200, 200, 403, 200],
  );
  assert.deepEqual(
    callers.map((caller) => status("viewer", caller)),
    [401, 200, 200, 403, 401],
  );
  assert.deepEqual(
    callers.map((caller) => status("admin", caller)),
    [401, 403, 200, 403, 401],
  );
});
