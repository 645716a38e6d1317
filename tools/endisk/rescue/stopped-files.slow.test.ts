import assert from "node:assert/strict";
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, before, test } from "node:test";
import { openRealKv } from "../../../brick/platform/linux/kv-io.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import type { SalvagedKv } from "../../../brick/rescue/stopped-disk.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { damageBytes, pageDamages } from "../../../test/crash-states/page-damage.ts";
import { RealStoppedFiles } from "./stopped-files-io.ts";

/** A tiny memtable, so that RocksDB soon has several levels and compresses the lowest one. */
const kvMemory = { kvCacheBytes: MiB, kvMemtableBytes: 64 * KiB, kvThreads: 0 } as const;
const keyCount = 10_000;
const batchKeys = 20;
const wanted = { first: Buffer.from([2]), end: Buffer.from([3]) };
const root = mkdtempSync(path.join(tmpdir(), "endisk-salvage-"));
const store = path.join(root, "store");
/** Every value that each key ever had, the newest last. "" stands for a delete. */
const history = new Map<number, string[]>();

/** First write every key in order, so that later changes get compacted into compressed tables. */
const inOrder = Array.from({ length: keyCount / batchKeys }, (_, batch) =>
  Array.from({ length: batchKeys }, (_, at) => batch * batchKeys + at),
);

before(async () => {
  const prng = new Prng(1);
  const anyKeys = () => Array.from({ length: batchKeys }, () => prng.between(0, keyCount - 1));
  // The last writes before the final close stay in the write-ahead log only.
  for (const batches of [inOrder, Array.from({ length: 1600 }, anyKeys)]) {
    const kv = await openRealKv(path.join(store, "index"), kvMemory);
    for (const [nth, keys] of batches.entries()) {
      const changes = keys.map((key) => {
        const value = prng.chance(0.2) ? "" : `${batches.length}, ${nth}: ${key} `.repeat(5);
        history.set(key, [...(history.get(key) ?? []), value]);
        return { key: keyOf(key), value: value === "" ? null : Buffer.from(value) };
      });
      kv.write(changes, { sync: false });
    }
    await kv.close();
  }
});

after(() => rmSync(root, { recursive: true }));

function keyOf(key: number): Buffer {
  const bytes = Buffer.alloc(24);
  bytes[0] = wanted.first[0]!;
  bytes.writeUInt32BE(key, 20);
  return bytes;
}

function filesIn(folder: string, kind: RegExp): string[] {
  const index = path.join(folder, "index");
  const names = readdirSync(index).filter((name) => kind.test(name));
  return names.sort().map((name) => path.join(index, name));
}

/** Counts the keys that lack their newest value, and checks that each lies in a reported gap. */
function countStale({ kv, gaps }: SalvagedKv): number {
  let count = 0;
  for (const [key, values] of history) {
    const bytes = keyOf(key);
    const found = kv.get(bytes)?.toString() ?? "";
    if (found === values.at(-1)) continue;
    assert.ok(found === "" || values.includes(found), `${key} never was ${found}`);
    const isIn = gaps.some(
      ({ first, end }) => first.compare(bytes) < 0 && (end === null || bytes.compare(end) < 0),
    );
    assert.ok(isIn, `${key} is not what it was`);
    count += 1;
  }
  return count;
}

test("an index without its manifest is salvaged completely", async () => {
  const tables = filesIn(store, /\.sst$/).map((file) => readFileSync(file));
  const zstdMagic = Buffer.from([0x28, 0xb5, 0x2f, 0xfd]);
  assert.ok(
    tables.some((bytes) => bytes.includes(zstdMagic)),
    "no table is compressed",
  );
  const copy = path.join(root, "unlisted");
  cpSync(store, copy, { recursive: true });
  for (const file of filesIn(copy, /^(MANIFEST|CURRENT)/)) rmSync(file);
  const files = new RealStoppedFiles(copy, path.join(root, "work-unlisted"));
  const salvaged = await files.salvageKv("index", wanted);
  assert.deepEqual(salvaged.gaps, []);
  assert.equal(countStale(salvaged), 0);
  await files.close();
});

test("a table with a single data block is salvaged without a gap", async () => {
  const folder = path.join(root, "small");
  // With some lengths, bytes after the data block look like a block that spans the properties.
  for (let valueBytes = 1; valueBytes <= 32; valueBytes += 1) {
    const kv = await openRealKv(path.join(folder, "index"), kvMemory);
    kv.write([{ key: keyOf(valueBytes), value: Buffer.alloc(valueBytes, "v") }], { sync: false });
    // Opening the store turns its write-ahead log into a table.
    await kv.reopen();
    await kv.close();
    for (const file of filesIn(folder, /^(MANIFEST|CURRENT)/)) rmSync(file);
    const files = new RealStoppedFiles(folder, path.join(root, `work-small-${valueBytes}`));
    const salvaged = await files.salvageKv("index", wanted);
    assert.deepEqual(salvaged.gaps, [], `a value of ${valueBytes} bytes`);
    assert.equal(salvaged.kv.get(keyOf(valueBytes))?.length, valueBytes);
    await files.close();
    rmSync(folder, { recursive: true });
  }
});

test("a damaged table of the index loses only the keys in the damaged blocks", async () => {
  const prng = new Prng(2);
  for (const [nth, how] of pageDamages.entries()) {
    const copy = path.join(root, `damaged-${nth}`);
    cpSync(store, copy, { recursive: true });
    const file = prng.pick(filesIn(copy, /\.sst$/));
    writeFileSync(file, damageBytes(readFileSync(file), how, prng));
    const files = new RealStoppedFiles(copy, path.join(root, `work-${nth}`));
    const salvaged = await files.salvageKv("index", wanted);
    const stale = countStale(salvaged);
    assert.ok(stale < keyCount / 5, `${how} of ${file} took ${stale} keys`);
    await files.close();
  }
});
