import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type Account,
  linkOf,
  type Role,
  sessionIdleMsMax,
  sessionMsMax,
  userOfSession,
} from "../../../brick/cluster/records/accounts.ts";
import type { Command } from "../commands.ts";
import { eventsOf } from "../event-rules.ts";
import { facts, TestCluster } from "../testing/test-cluster.ts";
import { sessionsPerUserMax } from "./account-commands.ts";

const nowMs = 1_790_000_000_000;
const hashOf = (digit: string) => digit.repeat(64);
const passwordOf = (digit: string) => ({ salt: digit.repeat(32), hash: hashOf(digit) });

const ada = { kind: "user", name: "ada" } as const;
const tokenOf = (digit: string) => ({ kind: "token", name: `t${digit}` }) as const;

function grants(digit: string, maker?: Account): Command[] {
  const made = { role: "admin", expiresMs: nowMs + 600_000, nowMs, maker } as const;
  const keyOf = (last: string) => `${digit}${last.repeat(63)}`;
  return [
    { type: "addApiToken", hash: keyOf("a"), name: `t${digit}`, ...made },
    { type: "addLoginLink", hash: keyOf("b"), ...made },
    { type: "addJoinToken", id: digit.repeat(16), hash: keyOf("c"), lifeMs: 60_000, maker },
  ];
}

class People extends TestCluster {
  constructor() {
    super(3);
  }

  link(digit: string, role: Role, more: { user?: string; maker?: Account } = {}): void {
    const expiresMs = nowMs + 600_000;
    this.ok({ type: "addLoginLink", hash: hashOf(digit), role, expiresMs, nowMs, ...more });
  }

  /** Adds a user, whose password and session are both named by `digit`. */
  add(user: string, role: Role, digit: string): void {
    this.link(digit, role);
    this.ok(this.use(digit, user, digit));
  }

  signIn(user: string, hash: string, atMs = nowMs) {
    const { salt } = this.state.accounts.users[user]!.password;
    return { type: "addSession", hash, user, salt, from: "::1", nowMs: atMs } as const;
  }

  /** Makes an API token, a login link and a join token, all named by `digit`. */
  handOut(digit: string, maker?: Account): void {
    for (const command of grants(digit, maker)) this.ok(command);
  }

  /** The first digits of the API tokens, login links and join tokens, as "12 12 12". */
  handedOut(): string {
    const { accounts, joinTokens } = this.state;
    const digitsOf = (table: object) =>
      Object.keys(table)
        .map((key) => key[0])
        .join("");
    return [accounts.tokens, accounts.links, joinTokens].map(digitsOf).join(" ");
  }

  /** The command that is submitted when a user opens the link. */
  use(digit: string, user: string, session: string, atMs = nowMs) {
    const hashes = { hash: hashOf(digit), session: hashOf(session) };
    const password = passwordOf(digit);
    return { type: "useLoginLink", user, password, from: "::1", nowMs: atMs, ...hashes } as const;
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
  people.ok(people.signIn("ada", hashOf("2")));
  const password = passwordOf("c");
  people.ok({ type: "setPassword", user: "ada", password, session: hashOf("2") });
  assert.deepEqual([people.userOf("1"), people.userOf("2")], [null, "ada"]);
  people.link("b", "admin", { user: "ada" });
  people.ok(people.use("b", "ada", "3"));
  assert.deepEqual([people.userOf("2"), people.userOf("3")], [null, "ada"]);
  people.ok({ type: "removeUser", user: "ada" });
  assert.equal(people.userOf("3"), null);
  assert.deepEqual(people.state.accounts.sessions, {});
});

test("a session expires when idle, and a user's sign-ins evict only that user's oldest", () => {
  const people = new People();
  people.link("a", "viewer");
  people.ok(people.use("a", "ada", "1"));
  const later = nowMs + sessionIdleMsMax;
  people.ok({ type: "noteSession", hash: hashOf("1"), nowMs: later });
  assert.equal(people.userOf("1", later + sessionIdleMsMax), "ada");
  assert.equal(people.userOf("1", later + sessionIdleMsMax + 1), null);
  people.add("bob", "admin", "2");
  people.ok({ type: "noteSession", hash: hashOf("2"), nowMs: later });
  for (let at = 0; at < 1100; at += 1) {
    people.ok(people.signIn("ada", at.toString(16).padStart(64, "0"), later + 1 + at));
  }
  assert.equal(Object.keys(people.state.accounts.sessions).length, sessionsPerUserMax + 1);
  assert.deepEqual([people.userOf("1", later), people.userOf("2", later)], [null, "bob"]);
});

test("a session that is in use all the time still ends a week after its sign-in", () => {
  const people = new People();
  people.add("ada", "viewer", "1");
  const endMs = nowMs + sessionMsMax;
  people.ok({ type: "noteSession", hash: hashOf("1"), nowMs: endMs });
  assert.deepEqual([people.userOf("1", endMs), people.userOf("1", endMs + 1)], ["ada", null]);
});

test("a link is for a new user, or for the one user that it names, whose role stays", () => {
  const people = new People();
  people.add("ada", "viewer", "1");
  people.add("bob", "viewer", "2");
  for (const role of ["viewer", "admin"] as const) {
    people.link("a", role);
    assert.equal(people.refused(people.use("a", "ada", "3")), "taken");
  }
  people.link("b", "admin", { user: "ada" });
  assert.equal(people.refused(people.use("b", "bob", "3")), "token_refused");
  assert.equal(people.refused(people.use("b", "eve", "3")), "token_refused");
  people.ok(people.use("b", "ada", "3"));
  assert.partialDeepStrictEqual(people.state.accounts.users.ada, {
    role: "viewer",
    password: passwordOf("b"),
  });
  people.link("c", "admin", { user: "bob" });
  people.ok({ type: "removeUser", user: "bob" });
  assert.equal(people.refused(people.use("c", "bob", "4")), "token_refused");
});

test("a password that is reset while it is being checked opens no session, and sets no password", () => {
  const people = new People();
  people.add("ada", "admin", "1");
  const late = people.signIn("ada", hashOf("2"));
  people.link("b", "admin", { user: "ada" });
  people.ok(people.use("b", "ada", "3"));
  assert.equal(people.refused(late), "token_refused");
  const change = { user: "ada", password: passwordOf("e"), session: hashOf("1") };
  assert.equal(people.refused({ type: "setPassword", ...change }), "unknown");
});

test("tokens and links end with their maker, and so does all that was made with them", () => {
  const endings: [Command, left: string][] = [
    [{ type: "removeUser", user: "ada" }, "4 4 4"],
    [{ type: "setUserRole", user: "ada", role: "operator" }, "4 4 4"],
    [{ type: "removeApiToken", name: "t1" }, "4 14 14"],
    [{ type: "revokeCredential", id: `2${"a".repeat(15)}` }, "14 124 124"],
    [{ type: "revokeCredential", id: `2${"b".repeat(15)}` }, "1234 134 1234"],
    [{ type: "revokeCredential", id: "2".repeat(16) }, "1234 1234 134"],
  ];
  for (const [ending, left] of endings) {
    const people = new People();
    people.add("ada", "admin", "f");
    people.handOut("1", ada);
    people.handOut("2", tokenOf("1"));
    people.handOut("3", tokenOf("2"));
    people.handOut("4");
    const before = people.state;
    people.ok(ending);
    assert.equal(people.handedOut(), left, JSON.stringify(ending));
    assert.equal(eventsOf(before, people.state, ending).at(-1)?.kind, "access_revoked");
  }
});

test("a request of an admin who was demoted meanwhile hands out nothing", () => {
  const people = new People();
  people.add("ada", "admin", "f");
  people.ok({ type: "setUserRole", user: "ada", role: "operator" });
  const promotion = { type: "setUserRole", user: "ada", role: "admin", maker: ada } as const;
  for (const command of [...grants("1", ada), ...grants("2", tokenOf("1")), promotion]) {
    assert.equal(people.refused(command), "token_refused");
  }
});

test("a session can be revoked by its id, once", () => {
  const people = new People();
  people.add("ada", "admin", "1");
  people.add("bob", "admin", "2");
  people.ok({ type: "revokeCredential", id: "1".repeat(16) });
  assert.deepEqual([people.userOf("1"), people.userOf("2")], [null, "bob"]);
  assert.equal(people.refused({ type: "revokeCredential", id: "1".repeat(16) }), "unknown");
});

test("a used join token serves retries only until its brick starts, or is removed", () => {
  const removal = { type: "removeBrick", number: 4, drained: false, force: true } as const;
  for (const ending of ["starts", "is removed"]) {
    const people = new People();
    people.ok({ type: "addJoinToken", id: "t", hash: hashOf("a"), lifeMs: 60_000 });
    const token = { tokenId: "t", tokenHash: hashOf("a") };
    const join = { type: "joinBrick", ...token, ...facts(4, 0), spare: false } as const;
    assert.deepEqual([people.ok(join), people.ok(join)], [4, 4]);
    if (ending === "starts") people.announce(4, 1);
    else people.ok(removal);
    assert.equal(people.refused(join), "token_refused", ending);
    assert.deepEqual(people.state.joinTokens, {}, ending);
  }
});

test("what a viewer can repeat makes no event", () => {
  const people = new People();
  people.add("ada", "viewer", "1");
  const commands: Command[] = [
    people.signIn("ada", hashOf("2")),
    { type: "noteSession", hash: hashOf("2"), nowMs: nowMs + 1 },
    { type: "setPassword", user: "ada", password: passwordOf("c"), session: hashOf("2") },
    { type: "endSession", hash: hashOf("2") },
  ];
  for (const command of commands) {
    const before = people.state;
    people.ok(command);
    assert.deepEqual(eventsOf(before, people.state, command), []);
  }
});

test("an API token stays bound to its first client, until it is replaced", () => {
  const people = new People();
  const add = { type: "addApiToken", name: "pve", role: "viewer", expiresMs: 0, nowMs } as const;
  const bind = (digit: string) =>
    ({ type: "bindApiToken", name: "pve", client: digit.repeat(32) }) as const;
  assert.equal(people.refused(bind("1")), "unknown");
  people.ok({ ...add, hash: hashOf("a") });
  people.ok(bind("1"));
  assert.deepEqual([people.refused(bind("1")), people.refused(bind("2"))], ["no_change", "taken"]);
  people.ok({ type: "removeApiToken", name: "pve" });
  people.ok({ ...add, hash: hashOf("b") });
  people.ok(bind("2"));
});

test("API token names are unique, and a token can be removed once", () => {
  const people = new People();
  const token = { type: "addApiToken", role: "viewer", expiresMs: 0, nowMs } as const;
  people.ok({ ...token, hash: hashOf("a"), name: "nightly" });
  assert.equal(people.refused({ ...token, hash: hashOf("b"), name: "nightly" }), "taken");
  people.ok({ type: "removeApiToken", name: "nightly" });
  assert.deepEqual(people.state.accounts.tokens, {});
  assert.equal(people.refused({ type: "removeApiToken", name: "nightly" }), "unknown");
});
