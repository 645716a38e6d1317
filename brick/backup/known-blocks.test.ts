import assert from "node:assert/strict";
import { test } from "node:test";
import { KnownBlocks } from "./known-blocks.ts";
import { memoryKv } from "./testing/memory-kv.ts";

test("the cache on a brick's disk confirms no guess of a block or page without the key", () => {
  const kv = memoryKv();
  const [hash, place] = [Buffer.alloc(32, "hash"), Buffer.alloc(16, 1)];
  const known = new KnownBlocks(kv, Buffer.alloc(32, 1));
  known.addBlocks([{ hash, place }]);
  known.addPages([{ hash, place, filled: Buffer.alloc(32) }]);
  assert.deepEqual([known.block(hash), known.page(hash)], [place, place]);
  const thief = new KnownBlocks(kv, Buffer.alloc(32, 2));
  assert.deepEqual([thief.block(hash), thief.page(hash)], [undefined, undefined]);
});
