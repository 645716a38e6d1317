import type { BrickNumber } from "../../brick/sizes.ts";

/** How many shards each brick leads, kept up to date while planning. */
export class LeadCounts {
  readonly #counts = new Map<BrickNumber, number>();

  constructor(primaries: Iterable<BrickNumber>) {
    for (const brick of primaries) this.#add(brick, 1);
  }

  of(brick: BrickNumber): number {
    return this.#counts.get(brick) ?? 0;
  }

  move(from: BrickNumber, to: BrickNumber): void {
    this.#add(from, -1);
    this.#add(to, 1);
  }

  /** The brick that leads the fewest shards (the first on a tie); null if `bricks` is empty. */
  fewest(bricks: readonly BrickNumber[]): BrickNumber | null {
    let best: BrickNumber | null = null;
    for (const brick of bricks) {
      if (best === null || this.of(brick) < this.of(best)) best = brick;
    }
    return best;
  }

  #add(brick: BrickNumber, more: number): void {
    this.#counts.set(brick, this.of(brick) + more);
  }
}
