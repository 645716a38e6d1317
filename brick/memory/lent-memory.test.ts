import assert from "node:assert/strict";
import { test } from "node:test";
import {
  dropSpareMemory,
  giveBack,
  isLent,
  isWhole,
  LentMemory,
  lend,
  lentBytesMin,
  lentPart,
  spareMemoryBytes,
} from "./lent-memory.ts";

test("returning a buffer to the pool detaches it, so that every view of it is empty", () => {
  const bytes = Buffer.allocUnsafeSlow(100).fill(7);
  const views = [bytes.subarray(0, 10), bytes.subarray(50), new Uint8Array(bytes.buffer)];
  giveBack(bytes);
  for (const view of [bytes, ...views]) assert.equal(view.length, 0);
});

test("a slice of a larger buffer cannot be returned to the pool", () => {
  const bytes = Buffer.allocUnsafeSlow(100);
  assert.throws(() => giveBack(bytes.subarray(0, 50)));
  assert.throws(() => giveBack(bytes.subarray(50)));
  assert.equal(bytes.length, 100);
  giveBack(bytes);
  assert.throws(() => giveBack(bytes));
});

test("LentMemory frees all its buffers on the last release, and only once", () => {
  const memory = new LentMemory();
  const given: number[] = [];
  memory.add(() => given.push(1));
  memory.add(() => given.push(2));
  memory.hold();
  memory.release();
  assert.deepEqual(given, []);
  memory.release();
  assert.deepEqual(given, [1, 2]);
  assert.throws(() => memory.release());
  assert.throws(() => memory.hold());
  assert.throws(() => memory.add(() => {}));
});

test("the pool reuses a returned buffer for a request of about the same length", () => {
  dropSpareMemory();
  const lengthBytes = 16 * lentBytesMin - 100;
  const first = lend(lengthBytes).fill(7);
  assert.equal(first.length, lengthBytes);
  assert.ok(first.buffer.byteLength <= (lengthBytes * 5) / 4);
  const view = first.subarray(10, 20);
  giveBack(first);
  const second = lend(lengthBytes + 50);
  assert.equal(second.length, lengthBytes + 50);
  assert.equal(second[lentBytesMin], 7, "the same memory");
  assert.equal(view.length, 0, "which the old view does not see");
  giveBack(second);
});

test("the pool keeps at most 8 MiB of returned memory", () => {
  dropSpareMemory();
  const lent = Array.from({ length: 40 }, (_, at) => lend((at % 2 === 0 ? 1 : 2) * 2 ** 20));
  for (const bytes of lent) giveBack(bytes);
  assert.ok(spareMemoryBytes() > 0 && spareMemoryBytes() <= 8 * 2 ** 20);
  giveBack(lend(100));
  giveBack(lend(2 ** 24));
  assert.ok(spareMemoryBytes() <= 8 * 2 ** 20);
  dropSpareMemory();
  assert.equal(spareMemoryBytes(), 0);
});

test("isWhole is true only for a buffer that owns all of its memory", () => {
  const bytes = lend(3 * lentBytesMin);
  assert.ok(isWhole(bytes));
  assert.ok(!isWhole(bytes.subarray(1)));
  assert.ok(!isWhole(bytes.subarray(0, lentBytesMin)));
  assert.ok(!isWhole(Buffer.alloc(0)));
});

test("a part that has taken a buffer's place gives back all of its memory, but only once", () => {
  const part = lentPart(lend(3 * lentBytesMin), 100, 100 + lentBytesMin);
  assert.ok(isLent(part));
  assert.ok(!isWhole(part.subarray(0)));
  giveBack(part);
  assert.equal(part.buffer.byteLength, 0);
  assert.ok(!isWhole(part));
});
