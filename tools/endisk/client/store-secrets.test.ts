import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { dependsOnOneServer, readSecretLine } from "./store-secrets-io.ts";

test("a repository on one server, or without parity, cannot survive the loss of a server", () => {
  const [one, other] = ["endisk-backup://a", "endisk-backup://b"];
  assert.ok(dependsOnOneServer(one));
  assert.ok(dependsOnOneServer(`${one}\ncode 1+0`));
  assert.ok(dependsOnOneServer(`${one}\n${other}\ncode 1+0`));
  assert.ok(!dependsOnOneServer(`${one}\n${other}`));
  assert.ok(!dependsOnOneServer(`${one}\n${other}\ncode 1+1`));
});

test("the byte order mark of a Windows editor is no part of a secret", (t) => {
  const folder = fs.mkdtempSync(join(tmpdir(), "endisk-secret-"));
  t.after(() => fs.rmSync(folder, { recursive: true }));
  const path = join(folder, "password.txt");
  fs.writeFileSync(path, "\ufeffgrün\r\n", { mode: 0o600 });
  assert.equal(readSecretLine("--password-file", path), "grün");
});
