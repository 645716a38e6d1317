import { assert } from "../../../brick/assert.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import type { ErasureCode } from "./xor-codes.ts";

/** Codes with more fragments than this get a random sample of the patterns of losses. */
const exhaustiveFragmentsMax = 12;
const sampledPatterns = 200;

/** The data and parity fragments of a stripe of random data. */
export function stripeOf(code: ErasureCode, dataCount: number, fragmentBytes: number): Buffer[] {
  const prng = new Prng(1);
  const data = Array.from({ length: dataCount }, () => prng.fill(Buffer.alloc(fragmentBytes)));
  return [...data, ...code.parity(data)];
}

/** The share, 0 to 1, of the ways to lose that many fragments after which the data is decoded. */
export function survivedShare(code: ErasureCode, dataCount: number, lostCount: number): number {
  const stripe = stripeOf(code, dataCount, 8);
  const patterns = lossPatterns(stripe.length, lostCount);
  const survived = patterns.filter((lost) => {
    const data = code.restore(stripe.map((bytes, index) => (lost.includes(index) ? null : bytes)));
    const isRight = data?.every((bytes, index) => bytes.equals(stripe[index]!));
    assert(isRight !== false, `wrong data after the loss of fragments ${lost}`);
    return isRight;
  });
  return survived.length / patterns.length;
}

function lossPatterns(fragmentCount: number, lostCount: number): number[][] {
  const all = Array.from({ length: fragmentCount }, (_, index) => index);
  if (fragmentCount <= exhaustiveFragmentsMax) {
    const subset = (mask: number) => all.filter((index) => (mask >> index) & 1);
    const subsets = Array.from({ length: 2 ** fragmentCount }, (_, mask) => subset(mask));
    return subsets.filter(({ length }) => length === lostCount);
  }
  const prng = new Prng(2);
  return Array.from({ length: sampledPatterns }, () => {
    const left = [...all];
    return Array.from(
      { length: lostCount },
      () => left.splice(prng.between(0, left.length - 1), 1)[0]!,
    );
  });
}
