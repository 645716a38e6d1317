import assert from "node:assert/strict";
import { isAscii } from "node:buffer";
import { test } from "node:test";
import * as fc from "fast-check";
import { chunkKvKey, decodeChunkEntry, encodeChunkEntry, readChunkKey } from "./store-keys.ts";

test("a chunk's entry is ASCII, whatever its numbers are", () => {
  const place = { segment: 2 ** 32 - 1, epoch: 2 ** 31, offsetBytes: 128, lengthBytes: 65_536 };
  const entry = { ...place, damaged: true, owner: Number.MAX_SAFE_INTEGER - 1, gcEpoch: 0xffff };
  const bytes = encodeChunkEntry(entry);
  assert.equal(
    bytes.toString("hex"),
    "0101037f7f0f7f7f7f7f0800000000000000010000000400000f7f7f7f7f7f7f7e",
  );
  assert.ok(isAscii(bytes));
  assert.deepEqual(decodeChunkEntry(bytes), entry);
});

test("a chunk's key in the index is ASCII, gives the key back, and keeps the order of keys", async () => {
  const keys = fc.uint8Array({ minLength: 32, maxLength: 32 }).map((bytes) => Buffer.from(bytes));
  await fc.assert(
    fc.property(keys, keys, fc.nat(31), (key, other, sharedBytes) => {
      const kvKey = chunkKvKey(key);
      assert.ok(isAscii(kvKey));
      assert.deepEqual(readChunkKey(kvKey, kvKey.length), key);
      key.copy(other, 0, 0, sharedBytes);
      assert.equal(kvKey.compare(chunkKvKey(other)), key.compare(other));
    }),
  );
  assert.equal(chunkKvKey(Buffer.alloc(32, 0xff)).toString("hex"), `01${"7f".repeat(36)}78`);
});
