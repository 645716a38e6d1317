import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../platform/prng.ts";
import { availability } from "./availability.ts";
import { ReedSolomon } from "./reed-solomon.ts";

/** Tests all patterns of lost fragments, which takes too long for the gate. */

const bitsOf = (mask: number, count: number) =>
  Array.from({ length: count }, (_, index) => (mask >> index) & 1);

const countBits = (mask: number) => bitsOf(mask, 16).reduce((sum, bit) => sum + bit, 0);

/** Whether the fragments selected by the mask restore the data. */
function isRestored(code: ReedSolomon, members: readonly Buffer[], mask: number): boolean {
  const left = members.map((member, index) => ((mask >> index) & 1 ? member : null));
  const data = code.restore(left);
  return data.every((member, index) => member.equals(members[index]!));
}

test("any k of 16 fragments restore the data, for every k", () => {
  // This covers codes with less parity too: their fragments are a prefix of these.
  const prng = new Prng(3);
  let patterns = 0;
  for (let dataCount = 1; dataCount <= 16; dataCount += 1) {
    const code = new ReedSolomon(dataCount, 16 - dataCount);
    const data = Array.from({ length: dataCount }, () => prng.fill(Buffer.alloc(3)));
    const members = [...data, ...code.parity(data)];
    for (let mask = 0; mask < 2 ** 16; mask += 1) {
      if (countBits(mask) !== dataCount) continue;
      assert.ok(isRestored(code, members, mask), `${dataCount}+${16 - dataCount}: ${mask}`);
      patterns += 1;
    }
  }
  assert.equal(patterns, 2 ** 16 - 1);
});

test("the availability of an 8+8 code matches the formula over ten million trials", () => {
  const presence = 0.9;
  const trials = 10_000_000;
  const code = new ReedSolomon(8, 8);
  const data = Array.from({ length: 8 }, (_, index) => Buffer.from([index + 1]));
  const members = [...data, ...code.parity(data)];
  // Cache the result for each loss pattern. Patterns with fewer than 8 fragments always fail.
  const restores = new Uint8Array(2 ** 16);
  const prng = new Prng(5);
  let successes = 0;
  for (let trial = 0; trial < trials; trial += 1) {
    let mask = 0;
    for (let member = 0; member < 16; member += 1) {
      if (prng.uint32() < presence * 2 ** 32) mask |= 1 << member;
    }
    if (restores[mask] === 0) {
      const isEnough = countBits(mask) >= 8 && isRestored(code, members, mask);
      restores[mask] = isEnough ? 1 : 2;
    }
    if (restores[mask] === 1) successes += 1;
  }
  const expected = availability(8, 16, presence);
  const sigma = Math.sqrt(trials * expected * (1 - expected));
  const difference = successes - trials * expected;
  assert.ok(Math.abs(difference) <= 3 * sigma, `${difference} off, sigma ${sigma}`);
  assert.ok(expected > 0.99999, "five nines");
});
