import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { joinTokenText } from "../../../control/api/join-token.ts";
import { withoutSecrets } from "./redaction.ts";

test("secrets are removed by their form, and the text around them stays", () => {
  const bytes = Buffer.alloc(32, "Secret");
  const cases = {
    [`token ${joinTokenText(Buffer.alloc(8), bytes)} used`]: "token [removed] used",
    [`Bearer ${bytes.toString("base64url")} refused`]: "Bearer [removed] refused",
    [`key ${bytes.toString("hex")}.`]: "key [removed].",
    "open https://a:3280/#code now": "open https://a:3280/[removed] now",
    "endisk-session-key: 0123456789abcdefghijk": "endisk-session-key: [removed]",
    "iscsi://me%pass@a/iqn/0": "iscsi://[removed]@a/iqn/0",
    "auth.password_in = two words\nnext": "auth.password_in = [removed]\nnext",
    "a -----BEGIN EC PRIVATE KEY-----\nb\n-----END EC PRIVATE KEY----- c": "a [removed] c",
  };
  for (const [text, shown] of Object.entries(cases)) assert.equal(withoutSecrets(text), shown);
});

test("ids, metrics and units stay, and JSON stays JSON", () => {
  const kept = [
    `cluster ${"5e".repeat(16)}`,
    `${"endisk_".padEnd(43, "x")}{brick="1"} 2`,
    "endisk-brick@srv-disk1.service: Started",
  ].join("\n");
  assert.equal(withoutSecrets(kept), kept);
  const texts = ['see "http://a/b"', "secret = a\\b", "-----BEGIN PRIVATE KEY----- cut"];
  assert.equal(JSON.parse(withoutSecrets(JSON.stringify(texts))).length, 3);
});

test("a long line does not hang the redaction", () => {
  for (const part of ["a", "a-", "token", "://", "-----BEGIN PRIVATE KEY-----"]) {
    // At this length, a pattern of quadratic cost would run for many minutes.
    const line = part.repeat(2_000_000 / part.length);
    runInNewContext("withoutSecrets(line)", { withoutSecrets, line }, { timeout: 60_000 });
  }
});
