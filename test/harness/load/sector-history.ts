/**
 * Tracks what each sector may hold: the last acknowledged write, or a later unanswered one. Once a
 * read has returned some data, later reads must return the same until the next write.
 */
export class SectorHistory {
  /** The write that each sector holds; 0 for zeros, `anything` when unknown. */
  readonly #known: Float64Array;
  /** By sector, unanswered writes that may have taken effect, newest last. */
  readonly #maybe = new Map<number, number[]>();

  constructor(sectors: number, start: "zeros" | "anything" = "zeros") {
    this.#known = new Float64Array(sectors).fill(start === "zeros" ? 0 : anything);
  }

  get sectors(): number {
    return this.#known.length;
  }

  acknowledged(first: number, count: number, write: number): void {
    for (let sector = first; sector < first + count; sector += 1) {
      this.#known[sector] = write;
      this.#maybe.delete(sector);
    }
  }

  unanswered(first: number, count: number, write: number): void {
    for (let sector = first; sector < first + count; sector += 1) {
      const maybe = this.#maybe.get(sector);
      if (maybe === undefined) this.#maybe.set(sector, [write]);
      else maybe.push(write);
    }
  }

  /** Records a read's result. Describes the violation if there is one, else returns null. */
  observed(sector: number, found: number | string): string | null {
    const known = this.#known[sector]!;
    const maybe = this.#maybe.get(sector);
    if (known === anything && typeof found === "string") return null;
    if (
      known === anything ||
      found === known ||
      (typeof found === "number" && maybe?.includes(found))
    ) {
      this.#known[sector] = found as number;
      this.#maybe.delete(sector);
      return null;
    }
    const wanted = [known, ...(maybe ?? [])].map((write) => (write === 0 ? "zeros" : write));
    return `sector ${sector} holds ${describe(found)}; it should hold write ${wanted.join(" or ")}`;
  }

  /** Number of sectors with a known content. */
  written(): number {
    let count = 0;
    for (const write of this.#known) if (write > 0) count += 1;
    return count;
  }
}

const anything = -1;

function describe(found: number | string): string {
  if (typeof found === "string") return found;
  return found === 0 ? "zeros" : `write ${found}`;
}
