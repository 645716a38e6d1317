import { Prng } from "../../../brick/platform/prng.ts";

/**
 * Erasure codes that need only XOR, to compare with Reed-Solomon. Such a code is a list of checks:
 * sets of fragments whose XOR is zero. A check that lacks just one fragment gives that fragment.
 */

/** Fragments have equal lengths, and both their lengths and their offsets are multiples of 4. */
export interface ErasureCode {
  parity(data: readonly Buffer[]): Buffer[];
  /** Takes all fragments, with null for the lost ones. Returns the data, or null if it is lost. */
  restore(fragments: readonly (Buffer | null)[]): Buffer[] | null;
}

/** The number of checks that each data fragment is in: the default N1 of RFC 5170. */
const checksPerFragment = 3;

const upTo = (count: number) => Array.from({ length: count }, (_, index) => index);

/** Each parity fragment is the XOR of every m-th data fragment. With m = 1 this is RAID 5. */
export function xorParity(dataCount: number, parityCount: number): ErasureCode {
  const checks = upTo(parityCount).map((row) => [dataCount + row]);
  for (const index of upTo(dataCount)) checks[index % parityCount]!.push(index);
  return codeOf(dataCount, checks);
}

/**
 * LDPC-Staircase, built like that of RFC 5170 but with other random numbers. Each parity fragment
 * is the XOR of the one before it and of a few data fragments.
 */
export function ldpcStaircase(dataCount: number, parityCount: number): ErasureCode {
  const prng = new Prng(1);
  const rows = upTo(parityCount).map((): number[] => []);
  // If all data were in all checks, every second parity fragment would be zero.
  const degree = Math.max(1, Math.min(checksPerFragment, parityCount - 1));
  for (const index of upTo(dataCount)) {
    const drawn = rows.map((row) => ({ row, rank: row.length + prng.unit() }));
    drawn.sort((a, b) => a.rank - b.rank);
    for (const { row } of drawn.slice(0, degree)) row.push(index);
  }
  const stairs = (at: number) => (at === 0 ? [dataCount] : [dataCount + at - 1, dataCount + at]);
  return codeOf(
    dataCount,
    rows.map((row, at) => [...row, ...stairs(at)]),
  );
}

function codeOf(dataCount: number, checks: readonly number[][]): ErasureCode {
  return {
    parity: (data) => {
      const fragments = [...data, ...checks.map(() => null)];
      return solve(checks, fragments, fragments.length)!.slice(dataCount);
    },
    restore: (fragments) => solve(checks, [...fragments], dataCount),
  };
}

/** Iterative decoding: fills in fragments until the first `count` are known, or no check helps. */
function solve(checks: readonly number[][], fragments: (Buffer | null)[], count: number) {
  const isLost = (index: number) => fragments[index] === null;
  while (fragments.slice(0, count).includes(null)) {
    const check = checks.find((members) => members.filter(isLost).length === 1);
    if (check === undefined) return null;
    fragments[check.find(isLost)!] = xorOf(check.flatMap((index) => fragments[index] ?? []));
  }
  return fragments.slice(0, count) as Buffer[];
}

function xorOf([first, ...others]: readonly Buffer[]): Buffer {
  const sum = Buffer.from(first!);
  const sumWords = wordsOf(sum);
  for (const words of others.map(wordsOf)) {
    for (let at = 0; at < words.length; at += 1) sumWords[at]! ^= words[at]!;
  }
  return sum;
}

function wordsOf({ buffer, byteOffset, length }: Buffer): Int32Array {
  return new Int32Array(buffer, byteOffset, length / 4);
}
