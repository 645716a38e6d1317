import {
  type ByteRange,
  coveringRanges,
  joinedRanges,
  withoutRange,
} from "../../cluster/records/loss-records.ts";
import { damagedRangesMax } from "../../cluster/records/restore.ts";
import { grainBytes } from "../../sizes.ts";

/**
 * The grains that a restore must fetch again, because the backup is damaged there. To stay bounded
 * it may include sound grains, which are harmlessly fetched twice. It never forgets a damaged one.
 */
export class DamagedGrains {
  #ranges: readonly ByteRange[];

  constructor(ranges: readonly ByteRange[] = []) {
    this.#ranges = ranges;
  }

  get ranges(): ByteRange[] {
    return coveringRanges(this.#ranges, damagedRangesMax);
  }

  has(grain: number): boolean {
    return this.nextFrom(grain) === grain;
  }

  /** The first damaged grain from `grain` on, or null if there is none. */
  nextFrom(grain: number): number | null {
    const range = this.#ranges.find(([, end]) => end > grain * grainBytes);
    return range === undefined ? null : Math.max(grain, range[0] / grainBytes);
  }

  /** Records that of `count` fetched grains, exactly those in `damaged` are damaged. */
  noteFetch(firstGrain: number, count: number, damaged: readonly number[]): void {
    const others = withoutRange(this.ranges, rangeOf(firstGrain, count));
    this.#ranges = joinedRanges([...others, ...damaged.map((grain) => rangeOf(grain, 1))]);
  }
}

function rangeOf(firstGrain: number, count: number): ByteRange {
  return [firstGrain * grainBytes, (firstGrain + count) * grainBytes];
}
