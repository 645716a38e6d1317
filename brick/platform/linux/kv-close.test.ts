import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { openRealKv } from "./kv-io.ts";

test("the key-value store can be closed while a reopen waits for look-ups", async (t) => {
  const folder = await mkdtemp(path.join(tmpdir(), "end-kv-"));
  t.after(() => rm(folder, { recursive: true }));
  const kv = await openRealKv(folder);
  const key = Buffer.from("absent");
  const [values] = await Promise.all([kv.getManyLater([key]), kv.reopen(), kv.close()]);
  assert.deepEqual(values, [undefined]);
  assert.throws(() => kv.get(key), /closed/);
});
