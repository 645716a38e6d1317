import type { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, KiB } from "../../../brick/sizes.ts";
import type { Volume } from "../../../brick/volume/volume.ts";

/** The number of distinct data patterns. They repeat, so new writes reuse garbage chunks. */
const contentsCounts = [3, 9, 48, 48];
const pieceBytes = [4 * KiB, grainBytes] as const;
/** The first grain that this client uses, past those of the other clients. */
const firstGrain = 512;

/** One grain and its possible contents: several while the outcome of a write is unknown. */
interface Cell {
  readonly offsetBytes: number;
  readonly lengthBytes: number;
  possible: Set<number>;
  busy: boolean;
}

export interface PaletteCounts {
  reads: number;
  writes: number;
}

/**
 * A client that writes a few distinct contents to a few grains, so that most writes reuse an
 * existing chunk, often one that is garbage. A read must return the last write.
 */
export class PaletteClient {
  readonly counts: PaletteCounts = { reads: 0, writes: 0 };
  readonly #prng: Prng;
  readonly #cells: readonly Cell[];
  readonly #contents: readonly Buffer[];

  constructor(prng: Prng, cellCount: number) {
    this.#prng = prng;
    this.#cells = Array.from({ length: cellCount }, (_, at) => ({
      offsetBytes: (firstGrain + at) * grainBytes,
      lengthBytes: pieceBytes[at % pieceBytes.length]!,
      possible: new Set([0]),
      busy: false,
    }));
    this.#contents = Array.from({ length: prng.pick(contentsCounts) }, (_, at) => {
      const bytes = Buffer.alloc(grainBytes);
      return at === 0 ? bytes : prng.fill(bytes);
    });
  }

  /** Runs one operation and returns a violation or null. It may never resolve if its brick dies. */
  async operate(volume: Volume): Promise<string | null> {
    const cell = this.#prng.pick(this.#cells);
    if (cell.busy) return null;
    cell.busy = true;
    const isRead = this.#prng.chance(0.3);
    const violation = isRead ? await this.#read(volume, cell) : await this.#write(volume, cell);
    // If the write never completes, its grain stays busy and is read only at the end of the run.
    cell.busy = false;
    return violation;
  }

  /** Returns one read for each grain. All must succeed once the faults have ended. */
  reads(volume: () => Volume): (() => Promise<string | null>)[] {
    return this.#cells.map((cell) => () => this.#read(volume(), cell, true));
  }

  async #read(volume: Volume, cell: Cell, must = false): Promise<string | null> {
    const { offsetBytes, lengthBytes } = cell;
    const result = await volume.read(offsetBytes, lengthBytes);
    if (!result.ok) {
      const { code } = result.fault;
      if (must || code === "lost") return `a palette read at ${offsetBytes} ended with ${code}`;
      return null;
    }
    this.counts.reads += 1;
    const bytes = Buffer.concat(result.buffers);
    for (const content of cell.possible) {
      if (bytes.equals(this.#contents[content]!.subarray(0, lengthBytes))) return null;
    }
    return `a palette read at ${offsetBytes} found none of ${[...cell.possible]}`;
  }

  async #write(volume: Volume, cell: Cell): Promise<string | null> {
    const content = this.#prng.between(0, this.#contents.length - 1);
    const { offsetBytes, lengthBytes } = cell;
    cell.possible = new Set([...cell.possible, content]);
    const data = this.#contents[content]!.subarray(0, lengthBytes);
    const result =
      content === 0
        ? await volume.unmap(offsetBytes, lengthBytes)
        : await volume.write(offsetBytes, [data]);
    if (!result.ok) return null;
    cell.possible = new Set([content]);
    this.counts.writes += 1;
    return null;
  }
}
