import assert from "node:assert/strict";
import { test } from "node:test";
import { dependsOnOneServer } from "./store-secrets-io.ts";

test("a repository on one server, or without parity, cannot survive the loss of a server", () => {
  const [one, other] = ["endisk-backup://a", "endisk-backup://b"];
  assert.ok(dependsOnOneServer(one));
  assert.ok(dependsOnOneServer(`${one}\ncode 1+0`));
  assert.ok(dependsOnOneServer(`${one}\n${other}\ncode 1+0`));
  assert.ok(!dependsOnOneServer(`${one}\n${other}`));
  assert.ok(!dependsOnOneServer(`${one}\n${other}\ncode 1+1`));
});
