import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { openRealKv } from "../../brick/platform/linux/kv-io.ts";
import { KiB, MiB } from "../../brick/sizes.ts";

const keyCount = 200_000;
const lookUps = 2000;
/** The cache is smaller than the index's key filters (250 KiB), as it is on a large brick. */
const memory = { kvCacheBytes: 64 * KiB, kvMemtableBytes: 4 * MiB, kvThreads: 0 } as const;

/** Only this thread counts: RocksDB's own threads may be compacting meanwhile. */
const bytesRead = () =>
  Number(/rchar: (\d+)/.exec(readFileSync("/proc/thread-self/io", "utf8"))![1]);

test("a key that is not in a large index is rejected without reading the index", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-filters-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const filled = await openRealKv(folder, memory);
  for (let done = 0; done < keyCount; done += 1000) {
    const keys = Array.from({ length: 1000 }, (_, at) => {
      const key = Buffer.alloc(33);
      key.writeUInt32BE(done + at);
      return { key, value: randomBytes(20) };
    });
    filled.write(keys, { sync: false });
  }
  await filled.close();
  const kv = await openRealKv(folder, memory);
  const before = bytesRead();
  for (let at = 0; at < lookUps; at += 1) {
    const key = Buffer.alloc(33, 1);
    key.writeUInt32BE((at * 7919) % keyCount);
    assert.equal(kv.get(key), undefined);
  }
  const eachBytes = (bytesRead() - before) / lookUps;
  await kv.close();
  t.diagnostic(`${eachBytes} bytes read for each look-up`);
  assert.ok(eachBytes < KiB, `${eachBytes} bytes for each look-up`);
});
