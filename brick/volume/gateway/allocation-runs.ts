import type { Extent } from "../../map/table/grain.ts";
import { grainBytes, sectorBytes } from "../../sizes.ts";

/** The result of a map look-up: the extents of `coveredCount` consecutive grains. */
export interface LookedUp {
  readonly coveredCount: number;
  readonly grains: ReadonlyMap<number, readonly Extent[]>;
}

const noExtents: readonly Extent[] = [];

/** Collects up to `runsMax` alternating runs of mapped and unmapped bytes, front to back. */
export class AllocationRuns {
  readonly runs: { lengthBytes: number; mapped: boolean }[] = [];
  /** The offset up to which `runs` covers the range. */
  atBytes: number;
  /** True once a range was omitted because `runsMax` ranges had been collected. */
  full = false;
  readonly #endBytes: number;
  readonly #runsMax: number;

  constructor(offsetBytes: number, lengthBytes: number, runsMax: number) {
    this.atBytes = offsetBytes;
    this.#endBytes = offsetBytes + lengthBytes;
    this.#runsMax = runsMax;
  }

  get done(): boolean {
    return this.full || this.atBytes >= this.#endBytes;
  }

  /** Adds a look-up's reply. `grain` is its first grain, and must contain `atBytes`. */
  addReply(grain: number, reply: LookedUp): void {
    const replyEnd = (grain + reply.coveredCount) * grainBytes;
    if (reply.grains.size === 0) {
      this.#addTo(replyEnd, false);
      return;
    }
    for (let here = grain; here < grain + reply.coveredCount && !this.done; here += 1) {
      const grainStart = here * grainBytes;
      for (const { firstSector, sectorCount } of reply.grains.get(here) ?? noExtents) {
        this.#addTo(grainStart + firstSector * sectorBytes, false);
        this.#addTo(grainStart + (firstSector + sectorCount) * sectorBytes, true);
      }
      this.#addTo(grainStart + grainBytes, false);
    }
  }

  /** Reports the rest of the range as mapped, for when its state is not known yet. */
  addUnknownRest(): void {
    this.#addTo(this.#endBytes, true);
  }

  /** Extends the runs up to `toBytes` with the given state. */
  #addTo(toBytes: number, mapped: boolean): void {
    const lengthBytes = Math.min(toBytes, this.#endBytes) - this.atBytes;
    if (lengthBytes <= 0 || this.full) return;
    const last = this.runs.at(-1);
    if (last?.mapped === mapped) last.lengthBytes += lengthBytes;
    else if (this.runs.length < this.#runsMax) this.runs.push({ lengthBytes, mapped });
    else {
      this.full = true;
      return;
    }
    this.atBytes += lengthBytes;
  }
}
