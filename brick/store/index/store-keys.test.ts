import assert from "node:assert/strict";
import { isAscii } from "node:buffer";
import { test } from "node:test";
import { decodeChunkEntry, encodeChunkEntry } from "./store-keys.ts";

test("a chunk's entry is ASCII, whatever its numbers are", () => {
  const place = { segment: 2 ** 32 - 1, epoch: 2 ** 31, offsetBytes: 128, lengthBytes: 65_536 };
  const entry = { ...place, damaged: true, shared: true, gcEpoch: 0xffff };
  const bytes = encodeChunkEntry(entry);
  assert.equal(bytes.toString("hex"), "0103037f7f0f7f7f7f7f080000000000000001000000040000");
  assert.ok(isAscii(bytes));
  assert.deepEqual(decodeChunkEntry(bytes), entry);
});
