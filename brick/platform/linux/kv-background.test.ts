import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { encodeBatch } from "../kv-batch.ts";
import { KvThread } from "./kv-background-io.ts";
import type { RocksStore } from "./kv-rocks.ts";

interface Binding {
  db_init(location: string): RocksStore;
  db_get_handle(store: RocksStore): bigint;
  db_open(store: RocksStore, options: object, done: (error: Error | null) => void): void;
  db_close(store: RocksStore, done: (error: Error | null) => void): void;
  db_get_latest_sequence(store: RocksStore): bigint | number;
}

const requireHere = createRequire(import.meta.url);
const bindingPath = requireHere.resolve("@nxtedition/rocksdb/binding");

test("an idle thread ends, and the next batch starts a new one", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-kv-background-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const rocks = requireHere(bindingPath) as Binding;
  const store = rocks.db_init(folder);
  await promisify(rocks.db_open)(store, { createIfMissing: true });
  const writer = new KvThread({ bindingPath, handle: rocks.db_get_handle(store) }, 100);
  const write = (name: string) =>
    new Promise<Error | null>((done) => {
      const batch = encodeBatch([{ key: Buffer.from(name), value: Buffer.from("there") }]);
      writer.write(batch, done);
    });
  const written = () => Number(rocks.db_get_latest_sequence(store));

  assert.equal(await write("first"), null);
  assert.ok(writer.hasThread);
  assert.equal(await write("second"), null);
  while (writer.hasThread) await sleep(10);
  assert.equal(written(), 2);
  assert.equal(await write("third"), null);
  assert.ok(writer.hasThread);
  assert.equal(written(), 3);
  await writer.end();
  assert.ok(!writer.hasThread);
  await promisify(rocks.db_close)(store);
});
