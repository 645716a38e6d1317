import { assert } from "../../assert.ts";

/** The most ranges tracked. At the limit, splitting a range keeps only its longer part. */
const rangesMax = 1024;

/**
 * Grains of a volume that are known to be empty, as ranges in order. Some initiators ask what is
 * mapped before each longer read, and a thin disk that is mostly empty should answer at once.
 */
export class EmptyRanges {
  readonly #starts: number[] = [];
  readonly #ends: number[] = [];

  get count(): number {
    return this.#starts.length;
  }

  /** The end of the empty range that contains the grain, or the grain itself if none does. */
  endOf(grain: number): number {
    const at = this.#lastFrom(grain);
    return at < 0 ? grain : Math.max(grain, this.#ends[at]!);
  }

  add(startGrain: number, endGrain: number): void {
    assert(endGrain > startGrain);
    const starts = this.#starts;
    const ends = this.#ends;
    // Merge the new range with every range that it overlaps or adjoins.
    let from = this.#lastFrom(startGrain);
    if (from < 0 || ends[from]! < startGrain) from += 1;
    const behind = this.#lastFrom(endGrain) + 1;
    if (behind === from && starts.length >= rangesMax) return;
    const start = behind > from ? Math.min(startGrain, starts[from]!) : startGrain;
    const end = behind > from ? Math.max(endGrain, ends[behind - 1]!) : endGrain;
    starts.splice(from, behind - from, start);
    ends.splice(from, behind - from, end);
  }

  /** Removes a grain from the set, because it may now hold data. */
  delete(grain: number): void {
    if (this.#starts.length === 0) return;
    const at = this.#lastFrom(grain);
    if (at < 0 || this.#ends[at]! <= grain) return;
    const start = this.#starts[at]!;
    const end = this.#ends[at]!;
    const before = grain - start;
    const behind = end - grain - 1;
    if (before > 0 && behind > 0 && this.#starts.length < rangesMax) {
      this.#starts.splice(at, 1, start, grain + 1);
      this.#ends.splice(at, 1, grain, end);
    } else if (before > behind) this.#ends[at] = grain;
    else if (behind > 0) this.#starts[at] = grain + 1;
    else {
      this.#starts.splice(at, 1);
      this.#ends.splice(at, 1);
    }
  }

  clear(): void {
    this.#starts.length = this.#ends.length = 0;
  }

  /** The index of the last range that starts at or before the grain, or -1 if none does. */
  #lastFrom(grain: number): number {
    let low = 0;
    let high = this.#starts.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#starts[middle]! <= grain) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }
}
