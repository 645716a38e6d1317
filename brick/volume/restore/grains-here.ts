import type { GrainRange } from "../../cluster/restore.ts";

/** Grains remembered beyond `upTo`. What is forgotten is fetched twice, and does no harm. */
const beyondMax = 262_144;

/** Which grains of a backup are in the cluster: all up to a place, and some beyond it. */
export class GrainsHere {
  readonly endGrain: number;
  #upTo: number;
  readonly #beyond = new Set<number>();

  constructor({ firstGrain, endGrain }: GrainRange) {
    this.#upTo = firstGrain;
    this.endGrain = endGrain;
  }

  /** The first grain that is missing; `endGrain`: none is. */
  get upTo(): number {
    return this.#upTo;
  }

  /** A volume that has grown has nothing to expect beyond its backup. */
  has(grain: number): boolean {
    return grain < this.#upTo || grain >= this.endGrain || this.#beyond.has(grain);
  }

  add(grain: number): void {
    if (this.has(grain)) return;
    this.#beyond.add(grain);
    while (this.#beyond.delete(this.#upTo)) this.#upTo += 1;
    if (this.#beyond.size <= beyondMax) return;
    const [oldest] = this.#beyond;
    this.#beyond.delete(oldest!);
  }
}
