import assert from "node:assert/strict";
import { test } from "node:test";
import { nonceBytes } from "./master-key.ts";
import { openRepository, sealRepository } from "./repository-box.ts";
import { dataKeyBytes } from "./xts.ts";

const key = Buffer.alloc(dataKeyBytes, 7);
const nonce = Buffer.alloc(nonceBytes, 1);
const owner = { clusterId: "a".repeat(32), id: "b".repeat(32) };
const secrets = {
  accessKeyId: "me",
  secretAccessKey: "pässword",
  identity: "AGE-SECRET-KEY-1X",
  ca: "",
  isEncrypted: true,
};

test("a repository's secrets decrypt only with the right key, repository id and cluster", () => {
  const box = sealRepository(key, owner, secrets, nonce);
  assert.deepEqual(openRepository(key, owner, box), secrets);
  assert.equal(openRepository(Buffer.alloc(dataKeyBytes, 8), owner, box), null);
  assert.equal(openRepository(key, { ...owner, id: "c".repeat(32) }, box), null);
  assert.equal(openRepository(key, { ...owner, clusterId: "c".repeat(32) }, box), null);
});

test("encrypted secrets contain no plaintext, and fail to decrypt once altered", () => {
  const box = sealRepository(key, owner, secrets, nonce);
  const bytes = Buffer.from(box, "base64");
  assert.ok(!bytes.includes("AGE-SECRET") && !bytes.includes("word"));
  for (const at of [0, nonceBytes, bytes.length - 1]) {
    const changed = Buffer.from(bytes);
    changed[at]! ^= 1;
    assert.equal(openRepository(key, owner, changed.toString("base64")), null);
  }
  assert.equal(openRepository(key, owner, ""), null);
});

test("sealed secrets match the golden bytes in docs/formats.md", () => {
  const known = {
    accessKeyId: "me",
    secretAccessKey: "secret",
    ca: "",
    identity: "",
    isEncrypted: true,
  };
  assert.equal(
    sealRepository(key, owner, known, nonce),
    "AQEBAQEBAQEBAQEBVe5Qh8IRKLmjpx0BHZbUjtXqy2yAuPpwiQJQupygilSOVNUndMIUvhTPiweN" +
      "ScW26h+Yx2x5/MJlcWjIwaN8UhlAoIsa0Dsl2S5C8VaylDLirOw6vrJckD2Sg3yWHs6i9cotBvGt14E=",
  );
});
