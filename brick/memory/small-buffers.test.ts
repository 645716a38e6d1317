import assert from "node:assert/strict";
import { test } from "node:test";
import { copyIfPinning, SmallBufferPool } from "./small-buffers.ts";

test("copyIfPinning copies a small slice of a large buffer, but not a large slice", () => {
  const received = Buffer.alloc(4096, 7);
  const small = copyIfPinning(received.subarray(100, 200));
  assert.deepEqual(small, Buffer.alloc(100, 7));
  assert.equal(small.buffer.byteLength, 100);
  const most = received.subarray(0, 2048);
  assert.equal(copyIfPinning(most), most);
});

test("small buffers from a pool share slabs of memory without overlapping", () => {
  const pool = new SmallBufferPool(1024);
  const lengths = [300, 300, 300, 300, 513, 0, 512, 1, 2000];
  const taken = lengths.map((length, at) => pool.take(length).fill(at + 1));
  for (const [at, buffer] of taken.entries()) {
    assert.deepEqual(buffer, Buffer.alloc(lengths[at]!, at + 1));
    assert.ok(buffer.buffer.byteLength <= Math.max(1024, buffer.length));
  }
  assert.equal(taken[0]!.buffer, taken[2]!.buffer);
  assert.notEqual(taken[2]!.buffer, taken[3]!.buffer);
});
