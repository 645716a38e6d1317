import { sectorBytes } from "../../../brick/sizes.ts";

/** A test range for the snapshot consistency check. Each write fills it with its number. */
export interface Link {
  readonly volume: string;
  readonly sector: number;
  readonly sectors: number;
  /** Index of the range in another volume that is copied to this one. Null if written directly. */
  readonly copyOf: number | null;
}

interface ChainWrite {
  readonly link: number;
  readonly startedAt: number;
  /** The logical time at which the write was first acknowledged or read. Infinity until then. */
  knownAt: number;
}

/** The span of time in which a snapshot was taken. */
export interface Span {
  readonly askedAt: number;
  readonly readyAt: number;
}

/**
 * Records the order of writes, to check that snapshots are crash-consistent. A snapshot must
 * contain every write that was acknowledged or read before the snapshot was requested. If it
 * contains a write, it must also contain all that were acknowledged or read before that was sent.
 */
export class Moments {
  readonly links: readonly Link[];
  /** The write of number n is at index n - 1. */
  readonly #writes: ChainWrite[] = [];
  readonly #nowMs: () => number;
  /** The simulated time of each tick of the logical clock. */
  readonly #ticksMs: number[] = [];

  constructor(links: readonly Link[], nowMs: () => number) {
    this.links = links;
    this.#nowMs = nowMs;
  }

  tick(): number {
    return this.#ticksMs.push(this.#nowMs());
  }

  /** Converts simulated time to logical time: the last tick at or before `ms`, or 0 if none. */
  tickAt(ms: number): number {
    return 1 + this.#ticksMs.findLastIndex((atMs) => atMs <= ms);
  }

  begin(link: number): number {
    this.#writes.push({ link, startedAt: this.tick(), knownAt: Number.POSITIVE_INFINITY });
    return this.#writes.length;
  }

  /** Records that the write was acknowledged, or that a read returned it. */
  know(number: number): void {
    const write = this.#writes[number - 1];
    if (write !== undefined) write.knownAt = Math.min(write.knownAt, this.tick());
  }

  /** Describes an inconsistency, or returns null. `found` has the write number in each range. */
  wrong(found: ReadonlyMap<number, number>, { askedAt, readyAt }: Span): string | null {
    let known = askedAt;
    for (const [link, number] of found) {
      if (number === 0) continue;
      const source = this.links[link]!.copyOf ?? link;
      const write = this.#writes[number - 1];
      if (write?.link !== source) return `link ${link} has a foreign number ${number}`;
      if (write.startedAt > readyAt) return `${number} was written after it was ready`;
      if ((found.get(source) ?? number) < number) {
        return `it has a copy of ${number}, and only ${found.get(source)} where that was written`;
      }
      known = Math.max(known, write.startedAt);
    }
    for (const [at, { link, knownAt }] of this.#writes.entries()) {
      const there = found.get(link);
      if (there === undefined || there > at || knownAt >= known) continue;
      return `it has ${[...found.values()]}, and lacks ${at + 1} of link ${link}, which was known before`;
    }
    return null;
  }
}

export function linkData({ sectors }: Link, number: number): Buffer {
  const data = Buffer.alloc(sectors * sectorBytes);
  for (let at = 0; at < sectors; at += 1) data.writeUIntBE(number, at * sectorBytes, 6);
  return data;
}

/** Reads the write number from the sectors. Null if they disagree, which means a torn write. */
export function numberIn(data: Buffer): number | null {
  const number = data.readUIntBE(0, 6);
  for (let at = sectorBytes; at < data.length; at += sectorBytes) {
    if (data.readUIntBE(at, 6) !== number) return null;
  }
  return number;
}
