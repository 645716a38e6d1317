import assert from "node:assert/strict";
import { test } from "node:test";
import { copyIfPinning } from "./small-buffers.ts";

test("copyIfPinning copies a small slice of a large buffer, but not a large slice", () => {
  const received = Buffer.alloc(4096, 7);
  const small = copyIfPinning(received.subarray(100, 200));
  assert.deepEqual(small, Buffer.alloc(100, 7));
  assert.equal(small.buffer.byteLength, 100);
  const most = received.subarray(0, 2048);
  assert.equal(copyIfPinning(most), most);
});
