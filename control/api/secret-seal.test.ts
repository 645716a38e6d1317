import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { openSecret, sealIvBytes, sealSecret } from "./secret-seal.ts";

const cluster = Buffer.alloc(32, 7);
const owner = { initiator: "iqn.2026-11.example:host", prover: "initiator", user: "u" } as const;
const iv = Buffer.alloc(sealIvBytes, 1);
const secret = Buffer.from("sixteen-byte-key");

test("an encrypted secret decrypts to the original, and does not contain it in clear", async () => {
  const bytes = fc.uint8Array({ minLength: 1, maxLength: 128 });
  await fc.assert(
    fc.property(bytes, (given) => {
      const sealed = sealSecret(cluster, owner, Buffer.from(given), iv);
      assert.deepEqual(openSecret(cluster, owner, sealed), Buffer.from(given));
    }),
  );
  const { sealed } = sealSecret(cluster, owner, secret, iv);
  assert.equal(Buffer.from(sealed, "hex").includes(secret), false);
});

test("an encrypted secret does not decrypt for another cluster or owner, or if altered", () => {
  const sealed = sealSecret(cluster, owner, secret, iv);
  assert.equal(openSecret(Buffer.alloc(32, 8), owner, sealed), null);
  for (const other of [{ initiator: null }, { prover: "target" as const }, { user: "v" }]) {
    assert.equal(openSecret(cluster, { ...owner, ...other }, sealed), null);
  }
  for (let at = 0; at < sealed.sealed.length; at += 7) {
    const digit = sealed.sealed[at] === "0" ? "1" : "0";
    const changed = sealed.sealed.slice(0, at) + digit + sealed.sealed.slice(at + 1);
    assert.equal(openSecret(cluster, owner, { ...sealed, sealed: changed }), null);
  }
  assert.equal(openSecret(cluster, owner, { ...sealed, sealed: "00" }), null);
});

test("fingerprints are equal only for the same secret in the same cluster", () => {
  const print = (key: Buffer, text: string, user = "u") =>
    sealSecret(key, { ...owner, user }, Buffer.from(text), Buffer.alloc(sealIvBytes, 9))
      .fingerprint;
  const first = sealSecret(cluster, owner, secret, iv).fingerprint;
  assert.equal(print(cluster, "sixteen-byte-key", "another"), first);
  assert.notEqual(print(cluster, "sixteen-byte-kez"), first);
  assert.notEqual(print(Buffer.alloc(32, 8), "sixteen-byte-key"), first);
});

test("a known secret's ciphertext and fingerprint match their golden bytes", () => {
  assert.deepEqual(sealSecret(cluster, owner, secret, iv), {
    sealed:
      "a5ec482ebeb2ed8b" +
      "01010101010101010101010190a2639772c9680beaa96d80e326b58b06f929f6a98a5610593e6e065795e974",
    fingerprint: "2193fa388007ee7457e91efde38bd6ca",
  });
});
