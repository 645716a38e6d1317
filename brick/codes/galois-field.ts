import { assert } from "../assert.ts";

/**
 * Arithmetic with bytes in which every number but 0 has an inverse: the field GF(2^8), with the
 * polynomial x^8 + x^4 + x^3 + x^2 + 1. Adding and subtracting are both XOR.
 */

const polynomial = 0x11d;
const order = 255;

/** The table of powers of 2 is stored twice, so that a sum of two logarithms needs no modulo. */
const powers = new Uint8Array(2 * order);
const logarithms = new Uint8Array(256);
for (let power = 0, value = 1; power < order; power += 1) {
  powers[power] = value;
  powers[power + order] = value;
  logarithms[value] = power;
  value <<= 1;
  if (value > 255) value ^= polynomial;
}

export function multiply(a: number, b: number): number {
  return a === 0 || b === 0 ? 0 : powers[logarithms[a]! + logarithms[b]!]!;
}

export function inverse(a: number): number {
  assert(a !== 0, "0 has no inverse");
  return powers[order - logarithms[a]!]!;
}

export type Matrix = readonly (readonly number[])[];

/** The inverse of a square matrix, by elimination (Gauss-Jordan). */
export function inverseMatrix(matrix: Matrix): number[][] {
  const size = matrix.length;
  // Each row is augmented with a row of the identity matrix, which becomes the inverse.
  const rows = matrix.map((row, index) => [
    ...row,
    ...Array.from({ length: size }, (_, column) => Number(column === index)),
  ]);
  for (let column = 0; column < size; column += 1) {
    const pivot = rows.findIndex((row, index) => index >= column && row[column] !== 0);
    assert(pivot >= 0, "the matrix has no inverse");
    [rows[column], rows[pivot]] = [rows[pivot]!, rows[column]!];
    const factor = inverse(rows[column]![column]!);
    const reduced = rows[column]!.map((value) => multiply(value, factor));
    rows[column] = reduced;
    for (const [index, row] of rows.entries()) {
      const times = row[column]!;
      if (index === column || times === 0) continue;
      for (const [at, value] of reduced.entries()) row[at]! ^= multiply(value, times);
    }
  }
  return rows.map((row) => row.slice(size));
}
