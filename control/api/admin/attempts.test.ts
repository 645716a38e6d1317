import assert from "node:assert/strict";
import { test } from "node:test";
import { Attempts } from "./attempts.ts";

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
