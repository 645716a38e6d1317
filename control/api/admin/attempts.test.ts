import assert from "node:assert/strict";
import { test } from "node:test";
import { Attempts, hashesWaitingMax } from "./attempts.ts";

function guess(attempts: Attempts, user: string, address: string, times: number, nowMs = 0): void {
  for (let at = 0; at < times; at += 1) attempts.begin(user, address, nowMs);
}

test("after five wrong passwords each attempt waits longer, up to a minute", () => {
  const attempts = new Attempts();
  const wait = (nowMs: number) => attempts.waitMs("ada", "10.0.0.5", nowMs);
  guess(attempts, "ada", "10.0.0.5", 4);
  assert.equal(wait(0), 0);
  guess(attempts, "ada", "10.0.0.5", 1);
  assert.equal(wait(0), 1000);
  assert.equal(wait(400), 600);
  assert.equal(wait(1000), 0);
  guess(attempts, "ada", "10.0.0.5", 1, 1000);
  assert.equal(wait(1000), 2000);
  guess(attempts, "ada", "10.0.0.5", 9, 1000);
  assert.equal(wait(1000), 60_000);
  assert.equal(wait(1000 + 16 * 60_000), 0);
});

test("throttling one user at one address does not affect other users or addresses", () => {
  const attempts = new Attempts();
  guess(attempts, "ada", "10.0.0.5", 20);
  assert.ok(attempts.waitMs("ada", "10.0.0.5", 0) > 0);
  assert.equal(attempts.waitMs("bob", "10.0.0.5", 0), 0);
  assert.equal(attempts.waitMs("ada", "10.0.0.6", 0), 0);
  attempts.succeeded("ada", "10.0.0.5");
  assert.equal(attempts.waitMs("ada", "10.0.0.5", 0), 0);
});

test("an address that tries many users is throttled, with its whole IPv6 /64", () => {
  const attempts = new Attempts();
  for (let at = 0; at < 30; at += 1) {
    guess(attempts, `user${at}`, at % 2 === 0 ? "2001:db8::7" : "2001:db8:0:0:9::1", 1);
  }
  assert.ok(attempts.waitMs("ada", "2001:db8::8", 0) > 0);
  assert.equal(attempts.waitMs("ada", "2001:db8:0:1::8", 0), 0);
});

test("a right password does not make up for the wrong ones of its address", () => {
  const attempts = new Attempts();
  for (let at = 0; at < 30; at += 1) {
    guess(attempts, "own", "10.0.0.5", 1);
    attempts.succeeded("own", "10.0.0.5");
    assert.equal(attempts.waitMs("ada", "10.0.0.5", 0), 0);
    guess(attempts, `user${at}`, "10.0.0.5", 1);
  }
  assert.ok(attempts.waitMs("ada", "10.0.0.5", 0) > 0);
});

test("a sign-in waits for only one hash during a flood", async () => {
  const floods = [
    (at: number) => `10.0.0.${10 + (at % 2)}`,
    (at: number) => `10.0.1.${at}`,
    (at: number) => `2001:db8:0:${at}::1`,
  ];
  for (const addressOf of floods) {
    const attempts = new Attempts();
    const hashed: string[] = [];
    const addresses = [...Array.from({ length: 60 }, (_, at) => addressOf(at)), "10.0.0.5"];
    await Promise.allSettled(
      addresses.map((address) => attempts.inTurn(address, 0, async () => hashed.push(address))),
    );
    assert.equal(hashed.indexOf("10.0.0.5"), 1);
    assert.equal(hashed.length, 1 + hashesWaitingMax);
    assert.equal(await attempts.inTurn("10.0.0.5", 0, async () => "idle again"), "idle again");
  }
});
