import { assert } from "../assert.ts";
import { inverse, inverseMatrix, type Matrix, multiply } from "./galois-field.ts";
import { membersMax, weightedSums } from "./weighted-sums.ts";

/**
 * Erasure coding survives losses with less space than full copies. In the Reed-Solomon code k+m, k
 * data fragments get m parity fragments of the same length, and any k of them restore the rest. The
 * code below calls the fragments members.
 *
 * Each parity fragment is a weighted sum of the data fragments. The weights are a Cauchy matrix, in
 * which every square submatrix is invertible. Its columns are scaled so that the first parity
 * fragment is the plain XOR of the data.
 */

export class ReedSolomon {
  readonly dataCount: number;
  readonly parityCount: number;
  /** One row of factors for each fragment; the data fragments' rows are the identity matrix. */
  readonly #rows: Matrix;

  constructor(dataCount: number, parityCount: number) {
    assert(dataCount >= 1 && parityCount >= 0 && dataCount + parityCount <= membersMax);
    this.dataCount = dataCount;
    this.parityCount = parityCount;
    const columns = Array.from({ length: dataCount }, (_, column) => column);
    const parity = Array.from({ length: parityCount }, (_, index) =>
      columns.map((column) =>
        // The second factor scales the column so that the first parity row is all ones.
        multiply(inverse((dataCount + index) ^ column), dataCount ^ column),
      ),
    );
    this.#rows = [...columns.map((row) => columns.map((at) => Number(at === row))), ...parity];
  }

  /** Computes the parity fragments of these data fragments. */
  parity(data: readonly Buffer[], allocate?: (lengthBytes: number) => Buffer): Buffer[] {
    assert(data.length === this.dataCount);
    return weightedSums(this.#rows.slice(this.dataCount), data, allocate);
  }

  /** Restores all data fragments. Missing fragments are null; at least k must be present. */
  restore(members: readonly (Buffer | null)[]): Buffer[] {
    const { dataCount } = this;
    assert(members.length === dataCount + this.parityCount);
    const present = members.flatMap((member, index) => (member === null ? [] : [index]));
    assert(present.length >= dataCount, "too few members are left");
    const used = present.slice(0, dataCount);
    const data = members.slice(0, dataCount);
    const missing = data.flatMap((member, index) => (member === null ? [index] : []));
    if (missing.length > 0) {
      const factors = inverseMatrix(used.map((index) => this.#rows[index]!));
      const made = weightedSums(
        missing.map((index) => factors[index]!),
        used.map((index) => members[index]!),
      );
      for (const [at, index] of missing.entries()) data[index] = made[at]!;
    }
    return data as Buffer[];
  }
}
