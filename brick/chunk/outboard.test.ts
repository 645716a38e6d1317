import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { chunkKey } from "./key.ts";
import {
  areSlicesOf,
  hashSliceBytes,
  isOutboardOf,
  isSliced,
  keyOfOutboard,
  outboardOf,
} from "./outboard.ts";

const sizes = Array.from({ length: 13 }, (_, at) => (at + 4) * hashSliceBytes);

test("a chunk's slice hashes (outboard) match its own key and no other", () => {
  for (const size of sizes) {
    const chunk = randomBytes(size);
    const outboard = outboardOf(chunk);
    assert.equal(outboard.length, (size / hashSliceBytes) * 32);
    assert.ok(isOutboardOf(outboard, chunkKey(chunk)), `${size} B`);
    assert.ok(!isOutboardOf(outboard, chunkKey(randomBytes(size))));
    const parts = [chunk.subarray(0, 513), chunk.subarray(513, 9000), chunk.subarray(9000)];
    assert.deepEqual(keyOfOutboard(outboardOf(parts)), chunkKey(chunk));
    for (let at = 0; at < outboard.length; at += 7) {
      const changed = Buffer.from(outboard);
      changed[at]! ^= 1 << (at % 8);
      assert.ok(!isOutboardOf(changed, chunkKey(chunk)), `byte ${at} of the outboard of ${size} B`);
    }
  }
});

test("slice hashes verify a slice only at its own offset, and only if it is unchanged", () => {
  for (const size of sizes) {
    const chunk = randomBytes(size);
    const outboard = outboardOf(chunk);
    const count = size / hashSliceBytes;
    for (let first = 0; first < count; first += 1) {
      const length = 1 + (first % Math.min(3, count - first));
      const bytes = Buffer.from(
        chunk.subarray(first * hashSliceBytes, (first + length) * hashSliceBytes),
      );
      assert.ok(areSlicesOf(outboard, first, bytes));
      assert.ok(!areSlicesOf(outboard, (first + 1) % count, bytes));
      bytes[(first * 997) % bytes.length]! ^= 0x10;
      assert.ok(!areSlicesOf(outboard, first, bytes));
    }
  }
});

test("malformed slice hashes and slices are refused", () => {
  const chunk = randomBytes(8 * hashSliceBytes);
  const outboard = outboardOf(chunk);
  const key = chunkKey(chunk);
  assert.ok(!isOutboardOf(outboard.subarray(0, 7 * 32), key));
  assert.ok(!isOutboardOf(outboard.subarray(0, 33), key));
  assert.ok(!isOutboardOf(Buffer.concat([outboard, outboard, outboard]), key));
  assert.ok(!areSlicesOf(outboard, 0, chunk.subarray(0, 100)));
  assert.ok(!areSlicesOf(outboard, 8, chunk.subarray(0, hashSliceBytes)));
  assert.ok(!areSlicesOf(outboard, 7, chunk.subarray(7 * hashSliceBytes - hashSliceBytes)));
  assert.ok(!areSlicesOf(outboard, -1, chunk.subarray(0, hashSliceBytes)));
  assert.deepEqual([512, 4096, 16384, 16896, 65536, 69632].map(isSliced), [
    false,
    false,
    true,
    false,
    true,
    false,
  ]);
});
