import assert from "node:assert/strict";
import { test } from "node:test";
import { ReedSolomon } from "../../../brick/codes/reed-solomon.ts";
import { stripeOf, survivedShare } from "./losses.ts";
import { ldpcStaircase, xorParity } from "./xor-codes.ts";

test("XOR parity and LDPC restore any one fragment, and leave the others unchanged", () => {
  for (const make of [xorParity, ldpcStaircase]) {
    for (const [dataCount, parityCount] of [
      [2, 1],
      [2, 2],
      [4, 3],
      [16, 8],
    ] as const) {
      const code = make(dataCount, parityCount);
      const stripe = stripeOf(code, dataCount, 100);
      const expected = stripeOf(code, dataCount, 100);
      for (const lost of stripe.keys()) {
        assert.deepEqual(
          code.restore(stripe.map((bytes, index) => (index === lost ? null : bytes))),
          expected.slice(0, dataCount),
        );
      }
      assert.deepEqual(stripe, expected);
    }
  }
});

test("a single parity fragment is the same in all three codes", () => {
  const expected = stripeOf(new ReedSolomon(4, 1), 4, 100);
  assert.deepEqual(stripeOf(xorParity(4, 1), 4, 100), expected);
  assert.deepEqual(stripeOf(ldpcStaircase(4, 1), 4, 100), expected);
});

test("at 4+2, each code survives as many of the 15 double losses as a count by hand gives", () => {
  assert.equal(survivedShare(new ReedSolomon(4, 2), 4, 2), 1);
  // Two fragments that are in the same checks cannot be told apart. XOR has two such triples.
  assert.equal(survivedShare(xorParity(4, 2), 4, 2), 9 / 15);
  // The staircase puts the first parity fragment in both checks, which leaves a triple and a pair.
  assert.equal(survivedShare(ldpcStaircase(4, 2), 4, 2), 11 / 15);
  assert.equal(survivedShare(ldpcStaircase(4, 2), 4, 3), 0);
});

test("at 64+32, LDPC survives most losses of 16 fragments, and XOR parity few", () => {
  assert.ok(survivedShare(ldpcStaircase(64, 32), 64, 16) > 0.9);
  assert.ok(survivedShare(xorParity(64, 32), 64, 16) < 0.2);
});

test("a decoder that returns wrong bytes is an error, and is not counted", () => {
  const wrong = { ...xorParity(2, 1), restore: () => [Buffer.alloc(8), Buffer.alloc(8)] };
  assert.throws(() => survivedShare(wrong, 2, 1), /wrong data after the loss of fragments 0/);
});
