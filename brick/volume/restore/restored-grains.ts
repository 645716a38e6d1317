import type { GrainRange } from "../../cluster/records/restore.ts";

/** The most grains remembered beyond `upTo`. A forgotten one has to be fetched again. */
const beyondMax = 262_144;

/** Tracks the restored grains of a backup: a contiguous prefix, plus single grains beyond it. */
export class RestoredGrains {
  readonly endGrain: number;
  #upTo: number;
  readonly #beyond = new Set<number>();

  constructor({ firstGrain, endGrain }: GrainRange) {
    this.#upTo = firstGrain;
    this.endGrain = endGrain;
  }

  /** The first grain not yet restored, or `endGrain` if the restore is complete. */
  get upTo(): number {
    return this.#upTo;
  }

  /** Grains beyond the backup's end, in a volume that has grown, count as restored. */
  has(grain: number): boolean {
    return grain < this.#upTo || grain >= this.endGrain || this.#beyond.has(grain);
  }

  add(grain: number): void {
    if (this.has(grain)) return;
    this.#beyond.add(grain);
    this.#advance();
    if (this.#beyond.size <= beyondMax) return;
    const [oldest] = this.#beyond;
    this.#beyond.delete(oldest!);
  }

  /** Counts all grains below `grain` as restored. */
  skipTo(grain: number): void {
    if (grain <= this.#upTo) return;
    this.#upTo = Math.min(grain, this.endGrain);
    for (const known of this.#beyond) if (known < this.#upTo) this.#beyond.delete(known);
    this.#advance();
  }

  #advance(): void {
    while (this.#beyond.delete(this.#upTo)) this.#upTo += 1;
  }
}
