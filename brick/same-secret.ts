import { timingSafeEqual } from "node:crypto";

/**
 * Compares secrets, proofs or MACs in a time that depends only on the length of `given`. So timing
 * reveals neither where they differ nor how long `expected` is.
 */
export function isSameSecret(given: Buffer, expected: Buffer): boolean {
  const isSameLength = given.length === expected.length;
  return timingSafeEqual(given, isSameLength ? expected : given) && isSameLength;
}
