import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../platform/prng.ts";
import { availability } from "./availability.ts";
import { ReedSolomon } from "./reed-solomon.ts";

test("a k+m code restores the data after losing up to m fragments", () => {
  const prng = new Prng(6);
  for (let round = 0; round < 200; round += 1) {
    const [dataCount, parityCount] = [prng.between(1, 16), prng.between(0, 16)];
    const code = new ReedSolomon(dataCount, parityCount);
    const lengthBytes = prng.between(0, 5000);
    const data = Array.from({ length: dataCount }, () => prng.fill(Buffer.alloc(lengthBytes)));
    const members: (Buffer | null)[] = [...data, ...code.parity(data)];
    for (let lost = prng.between(0, parityCount); lost > 0; lost -= 1) {
      members[prng.between(0, members.length - 1)] = null;
    }
    assert.ok(code.restore(members).every((member, index) => member.equals(data[index]!)));
  }
});

test("the parity fragments of a code are a prefix of those of a code with more parity", () => {
  const prng = new Prng(4);
  const data = Array.from({ length: 5 }, () => prng.fill(Buffer.alloc(10_000)));
  const many = new ReedSolomon(5, 9).parity(data);
  for (const count of [0, 1, 4, 6]) {
    assert.deepEqual(new ReedSolomon(5, count).parity(data), many.slice(0, count));
  }
  const sum = Buffer.alloc(10_000);
  for (const member of data) for (const [at, byte] of member.entries()) sum[at]! ^= byte;
  assert.ok(many[0]!.equals(sum), "the first parity member is the XOR of the data");
});

test("availability matches known values for small codes", () => {
  assert.equal(availability(1, 1, 0.9), 0.9);
  assert.ok(Math.abs(availability(1, 2, 0.9) - 0.99) < 1e-12);
  assert.ok(Math.abs(availability(2, 4, 0.99) - 0.99999603) < 1e-9);
  assert.equal(availability(3, 5, 1), 1);
});
