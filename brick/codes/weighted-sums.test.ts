import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../platform/prng.ts";
import { makeKernel, membersMax, weightedSums } from "./weighted-sums.ts";

/** The reference: long multiplication of polynomials, without any table. */
function product(a: number, b: number): number {
  let result = 0;
  for (let bit = 7; bit >= 0; bit -= 1) {
    result = (result << 1) ^ (result & 0x80 ? 0x11d : 0) ^ ((b >> bit) & 1 ? a : 0);
  }
  return result;
}

function referenceSum(factors: readonly number[], members: readonly Buffer[]): Uint8Array {
  return members[0]!.map((_, at) =>
    members.reduce((sum, member, column) => sum ^ product(member[at]!, factors[column]!), 0),
  );
}

for (const loop of ["simd", "scalar"] as const) {
  const check = (rows: number[][], members: Buffer[]) => {
    const kernel = makeKernel(loop);
    assert.ok(kernel !== null, "this processor cannot run the loop");
    const sums = weightedSums(rows, members, Buffer.alloc, kernel);
    assert.ok(rows.every((factors, row) => sums[row]!.equals(referenceSum(factors, members))));
  };

  test(`the ${loop} loop multiplies every pair of bytes like long multiplication`, () => {
    const bytes = Array.from({ length: 256 }, (_, byte) => byte);
    const rows = bytes.map((factor) => [factor]);
    check(rows, [Buffer.from(bytes)]);
  });

  test(`the ${loop} loop sums members of any length and number`, () => {
    const prng = new Prng(2013);
    for (const lengthBytes of [0, 1, 15, 16, 17, 1399, 16_383, 16_384, 16_385, 40_001]) {
      const length = lengthBytes === 16_384 ? membersMax : prng.between(2, 9);
      const members = Array.from({ length }, () => prng.fill(Buffer.alloc(lengthBytes)));
      const rows = [0, 1].map(() => members.map(() => prng.between(0, 255)));
      check(rows, members);
    }
  });
}
