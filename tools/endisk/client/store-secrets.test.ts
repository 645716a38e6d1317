import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { readRecoveryKeys } from "../keys/recovery-key-io.ts";
import { readChapSecret } from "./chap-secret-io.ts";
import { readRecoveryFile } from "./recovery-file-io.ts";
import {
  dependsOnOneServer,
  readAccessTokens,
  readCredentials,
  readSecretLine,
} from "./store-secrets-io.ts";

test("a repository on one server, or without parity, cannot survive the loss of a server", () => {
  const [one, other] = ["endisk-backup://a", "endisk-backup://b"];
  assert.ok(dependsOnOneServer(one));
  assert.ok(dependsOnOneServer(`${one}\ncode 1+0`));
  assert.ok(dependsOnOneServer(`${one}\n${other}\ncode 1+0`));
  assert.ok(!dependsOnOneServer(`${one}\n${other}`));
  assert.ok(!dependsOnOneServer(`${one}\n${other}\ncode 1+1`));
});

const ageKey = `AGE-SECRET-KEY-1${"Q".repeat(58)}`;
/** Each kind of file, with `@` where a comment may follow a value. */
const kinds: [read: (option: string, path: string) => unknown, text: string][] = [
  [readSecretLine, "grün #1\n"],
  [readChapSecret, "twelve ;bytes\n"],
  [readCredentials, "AKIA2@\nx/y@\n"],
  [readCredentials, "[default]@\naws_access_key_id = AKIA2@\naws_secret_access_key = x/y@\n"],
  [readAccessTokens, "# ours\nendisk-backup://a@\nendisk-backup://b@\n"],
  [(_, path) => readRecoveryKeys(path), `endisk-recovery-${"7".repeat(64)}@\n`],
  [(_, path) => readRecoveryFile(path), `Address: /disk #2\nSecret access key: x@\n${ageKey}@\n`],
];

test("however an editor saves a secret, it is read the same, or the error names the cause", (t) => {
  const folder = fs.mkdtempSync(join(tmpdir(), "endisk-secret-"));
  t.after(() => fs.rmSync(folder, { recursive: true }));
  const path = join(folder, "secret.txt");
  for (const [read, text] of kinds) {
    const saved = (content: string | Buffer) => {
      fs.writeFileSync(path, content, { mode: 0o600 });
      return read("--file", path);
    };
    const clean = text.replaceAll("@", "");
    const expected = saved(clean);
    for (const end of ["\r\n", "\r"]) {
      assert.deepEqual(saved(`\ufeff${clean.replaceAll("\n", end)}`), expected);
    }
    assert.deepEqual(saved(`\n ${clean.replaceAll("\n", " \n")}\n`), expected);
    for (const bytes of [clean, `\ufeff${clean}`].map((it) => Buffer.from(it, "utf16le"))) {
      assert.throws(() => saved(bytes), /UTF-16/);
      assert.throws(() => saved(bytes.swap16()), /UTF-16/);
    }
    assert.throws(() => saved(Buffer.from(`ü${clean}`, "latin1")), /not UTF-8/);
    for (const commented of [" # old", "\t;old"].map((it) => text.replaceAll("@", it))) {
      assert.deepEqual(saved(commented), expected);
    }
  }
  fs.writeFileSync(path, kinds[0]![1]);
  assert.equal(readSecretLine("--file", path), "grün #1");
  fs.writeFileSync(path, kinds.at(-1)![1]);
  assert.equal(readRecoveryFile(path).recoveryFile?.address, "/disk #2");
});
