import { assert } from "../assert.ts";
import { inverse, inverseMatrix, type Matrix, multiply } from "./galois-field.ts";

/**
 * Erasure coding survives losses with less space than full copies. In the Reed-Solomon code k+m, k
 * data fragments get m parity fragments of the same length, and any k of them restore the rest. The
 * code below calls the fragments members.
 *
 * Each parity fragment is a weighted sum of the data fragments. The weights are a Cauchy matrix, in
 * which every square submatrix is invertible. Its columns are scaled so that the first parity
 * fragment is the plain XOR of the data.
 */

const membersMax = 255;

/** Four parity fragments are computed at once, in the bytes of one 32-bit word. */
const rowsAtOnce = 4;
/** Bytes processed per step, so that the sums stay in the processor's L1 cache. */
const stepBytes = 4096;
/** Shared by all calls, because allocating it is expensive beside a short fragment. */
const sums = new Int32Array(stepBytes);

export class ReedSolomon {
  readonly dataCount: number;
  readonly parityCount: number;
  /** One row of factors for each fragment; the data fragments' rows are the identity matrix. */
  readonly #rows: Matrix;
  readonly #parityTables: Tables;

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
    this.#parityTables = tablesOf(parity);
  }

  /** Computes the parity fragments of these data fragments. */
  parity(data: readonly Buffer[]): Buffer[] {
    assert(data.length === this.dataCount);
    return combine(this.#parityTables, data, this.parityCount);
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
      const tables = tablesOf(missing.map((index) => factors[index]!));
      const made = combine(
        tables,
        used.map((index) => members[index]!),
        missing.length,
      );
      for (const [at, index] of missing.entries()) data[index] = made[at]!;
    }
    return data as Buffer[];
  }
}

/** Multiplication tables, one per column and group of four matrix rows (see `tableOf`). */
type Tables = readonly (readonly Int32Array[])[];

function tablesOf(rows: Matrix): Tables {
  const groups: Int32Array[][] = [];
  for (let first = 0; first < rows.length; first += rowsAtOnce) {
    const group = rows.slice(first, first + rowsAtOnce);
    groups.push(group[0]!.map((_, column) => tableOf(group.map((row) => row[column]!))));
  }
  return groups;
}

/** The products of every byte value with up to four factors, packed into one word each. */
function tableOf(factors: readonly number[]): Int32Array {
  const table = new Int32Array(256);
  for (let bit = 1; bit < 256; bit *= 2) {
    for (const [at, factor] of factors.entries()) table[bit]! |= multiply(bit, factor) << (8 * at);
    // Multiplication distributes over XOR, so the other entries follow from those of single bits.
    for (let below = 1; below < bit; below += 1) table[bit + below] = table[bit]! ^ table[below]!;
  }
  return table;
}

function combine(tables: Tables, members: readonly Buffer[], count: number): Buffer[] {
  const lengthBytes = members[0]!.length;
  assert(members.every(({ length }) => length === lengthBytes));
  const made = Array.from({ length: count }, () => Buffer.allocUnsafe(lengthBytes));
  for (let from = 0; from < lengthBytes; from += stepBytes) {
    const to = Math.min(lengthBytes, from + stepBytes);
    for (const [group, columns] of tables.entries()) {
      sums.fill(0, 0, to - from);
      for (const [index, table] of columns.entries()) addMember(members[index]!, table, from, to);
      const wanted = made.slice(group * rowsAtOnce, (group + 1) * rowsAtOnce);
      for (const [at, member] of wanted.entries()) takeSums(member, 8 * at, from, to);
    }
  }
  return made;
}

/** Reads four bytes at once, which takes about 40 % off the time of encoding. */
function addMember(member: Buffer, table: Int32Array, from: number, to: number): void {
  const words = new DataView(member.buffer, member.byteOffset + from, to - from);
  const length = to - from;
  let at = 0;
  for (; at + 4 <= length; at += 4) {
    const word = words.getInt32(at, true);
    sums[at]! ^= table[word & 255]!;
    sums[at + 1]! ^= table[(word >> 8) & 255]!;
    sums[at + 2]! ^= table[(word >> 16) & 255]!;
    sums[at + 3]! ^= table[word >>> 24]!;
  }
  for (; at < length; at += 1) sums[at]! ^= table[member[from + at]!]!;
}

/** Writes four bytes at once, which takes a quarter off the time of encoding. */
function takeSums(member: Buffer, shift: number, from: number, to: number): void {
  const words = new DataView(member.buffer, member.byteOffset + from, to - from);
  const length = to - from;
  let at = 0;
  for (; at + 4 <= length; at += 4) {
    const low = ((sums[at]! >> shift) & 255) | (((sums[at + 1]! >> shift) & 255) << 8);
    const high = (((sums[at + 2]! >> shift) & 255) << 16) | ((sums[at + 3]! >> shift) << 24);
    words.setInt32(at, low | high, true);
  }
  for (; at < length; at += 1) member[from + at] = sums[at]! >> shift;
}
