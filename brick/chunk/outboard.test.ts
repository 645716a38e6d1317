import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { blake3 } from "@noble/hashes/blake3.js";
import { chunkKey } from "./key.ts";
import {
  areSlicesOf,
  hashSliceBytes,
  isOutboardOf,
  isSliced,
  keyOfOutboard,
  outboardOf,
} from "./outboard.ts";

const sizes = [32_768, 33_280, 49_152, 61_440, 65_536];

test("keys agree with another implementation of BLAKE3, for every length of a chunk", () => {
  const context = Buffer.from("END chunk key 1");
  const data = randomBytes(65_536);
  for (let size = 512; size <= data.length; size += 512) {
    const chunk = data.subarray(0, size);
    const starts = [0, 16_384, 32_768, 49_152].filter((at) => at < size);
    const hashes = () => starts.map((at) => blake3(chunk.subarray(at, at + 16_384)));
    const key = size < 32_768 ? blake3(chunk) : blake3(Buffer.concat(hashes()), { context });
    assert.ok(chunkKey(chunk).equals(key), `${size} B`);
  }
});

test("a chunk's slice hashes (outboard) match its own key and no other", () => {
  for (const size of sizes) {
    const chunk = randomBytes(size);
    const outboard = outboardOf(chunk);
    assert.equal(outboard.length, Math.ceil(size / hashSliceBytes) * 32);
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
    const count = Math.ceil(size / hashSliceBytes);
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
  const chunk = randomBytes(4 * hashSliceBytes);
  const outboard = outboardOf(chunk);
  const key = chunkKey(chunk);
  assert.ok(!isOutboardOf(outboard.subarray(0, 3 * 32), key));
  assert.ok(!isOutboardOf(outboard.subarray(0, 33), key));
  assert.ok(!isOutboardOf(Buffer.concat([outboard, outboard, outboard]), key));
  assert.ok(!areSlicesOf(outboard, 0, chunk.subarray(0, 100)));
  assert.ok(!areSlicesOf(outboard, 4, chunk.subarray(0, hashSliceBytes)));
  assert.ok(!areSlicesOf(outboard, 3, chunk.subarray(2 * hashSliceBytes)));
  assert.ok(!areSlicesOf(outboard, 0, Buffer.alloc(0)));
  assert.ok(!areSlicesOf(outboard, -1, chunk.subarray(0, hashSliceBytes)));
  assert.deepEqual([512, 16384, 32768, 32840, 65536, 69632].map(isSliced), [
    false,
    false,
    true,
    false,
    true,
    false,
  ]);
});
