import assert from "node:assert/strict";
import { test } from "node:test";
import { Handover } from "./secret-handover.ts";

const [leader, brick, listener] = [1, 2, 3].map((fill) => new Handover(Buffer.alloc(32, 8 * fill)));
const secret = Buffer.alloc(32, "s");

test("a secret that is handed over opens for its brick, and not for a listener", () => {
  const sealed = leader!.seal(brick!.publicKey, secret)!;
  assert.deepEqual(brick!.open(leader!.publicKey, sealed), secret);
  for (const { publicKey } of [leader!, brick!])
    assert.equal(listener!.open(publicKey, sealed), null);
});

test("nothing is sealed for a public key that is malformed, or that makes the agreed key zero", () => {
  assert.equal(leader!.seal("abcd", secret), null);
  assert.equal(leader!.seal("0".repeat(64), secret), null);
});
