import assert from "node:assert/strict";
import { test } from "node:test";
import {
  linkOf,
  type Role,
  sessionIdleMsMax,
  userOfSession,
} from "../../brick/cluster/accounts.ts";
import { TestCluster } from "./testing/test-cluster.ts";

const nowMs = 1_790_000_000_000;
const hashOf = (digit: string) => digit.repeat(64);
const passwordOf = (digit: string) => ({ salt: digit.repeat(32), hash: hashOf(digit) });

class People extends TestCluster {
  constructor() {
    super(3);
  }

  link(digit: string, role: Role): void {
    const endsMs = nowMs + 600_000;
    this.ok({ type: "addLoginLink", hash: hashOf(digit), role, endsMs, nowMs });
  }

  /** The command that is submitted when a user opens the link. */
  use(digit: string, user: string, session: string, atMs = nowMs) {
    const hashes = { hash: hashOf(digit), session: hashOf(session) };
    const password = passwordOf(digit);
    return { type: "useLoginLink", user, password, nowMs: atMs, ...hashes } as const;
  }

  userOf(session: string, atMs = nowMs): string | null {
    return userOfSession(this.state.accounts, hashOf(session), atMs);
  }
}

test("a login link works only once, and only until it expires", () => {
  const people = new People();
  people.link("a", "admin");
  assert.equal(people.refused(people.use("a", "ada", "1", nowMs + 600_000)), "token_refused");
  people.ok(people.use("a", "ada", "1"));
  assert.equal(people.refused(people.use("a", "eve", "2")), "token_refused");
  assert.equal(people.userOf("1"), "ada");
  assert.equal(people.userOf("2"), null);
});

test("a viewer's login link cannot take over an admin's account", () => {
  const people = new People();
  people.link("a", "admin");
  people.ok(people.use("a", "ada", "1"));
  people.link("b", "viewer");
  assert.equal(people.refused(people.use("b", "ada", "2")), "taken");
  // The refusal did not consume the link, so it still works with another user name.
  assert.notEqual(linkOf(people.state.accounts, hashOf("b"), nowMs), null);
  people.ok(people.use("b", "bob", "2"));
  assert.equal(people.state.accounts.users.ada?.role, "admin");
  assert.equal(people.state.accounts.users.bob?.role, "viewer");
});

test("changing a password revokes the user's other sessions", () => {
  const people = new People();
  people.link("a", "admin");
  people.ok(people.use("a", "ada", "1"));
  people.ok({ type: "addSession", hash: hashOf("2"), user: "ada", nowMs });
  const password = passwordOf("c");
  people.ok({ type: "setPassword", user: "ada", password, session: hashOf("2") });
  assert.deepEqual([people.userOf("1"), people.userOf("2")], [null, "ada"]);
  people.link("b", "admin");
  people.ok(people.use("b", "ada", "3"));
  assert.deepEqual([people.userOf("2"), people.userOf("3")], [null, "ada"]);
  people.ok({ type: "removeUser", user: "ada" });
  assert.equal(people.userOf("3"), null);
  assert.deepEqual(people.state.accounts.sessions, {});
});

test("a session expires when idle, and a full table evicts the least recently used", () => {
  const people = new People();
  people.link("a", "viewer");
  people.ok(people.use("a", "ada", "1"));
  const later = nowMs + sessionIdleMsMax;
  people.ok({ type: "noteSession", hash: hashOf("1"), nowMs: later });
  assert.equal(people.userOf("1", later + sessionIdleMsMax), "ada");
  assert.equal(people.userOf("1", later + sessionIdleMsMax + 1), null);
  for (let at = 0; at < 1024; at += 1) {
    const hash = at.toString(16).padStart(64, "0");
    people.ok({ type: "addSession", hash, user: "ada", nowMs: later + 1 + at });
  }
  assert.equal(Object.keys(people.state.accounts.sessions).length, 1024);
  assert.equal(people.userOf("1", later), null);
});

test("API token names are unique, and a token can be removed once", () => {
  const people = new People();
  const token = { type: "addApiToken", role: "viewer", endsMs: 0, nowMs } as const;
  people.ok({ ...token, hash: hashOf("a"), name: "nightly" });
  assert.equal(people.refused({ ...token, hash: hashOf("b"), name: "nightly" }), "taken");
  people.ok({ type: "removeApiToken", name: "nightly" });
  assert.deepEqual(people.state.accounts.tokens, {});
  assert.equal(people.refused({ type: "removeApiToken", name: "nightly" }), "unknown");
});
