import { sectorBytes } from "../../brick/sizes.ts";

/** A range that only the chain of dependent writes uses. All its sectors hold the same number. */
export interface Link {
  readonly volume: string;
  readonly sector: number;
  readonly sectors: number;
  /** The link in another volume that is copied here. Null if this link is written directly. */
  readonly copyOf: number | null;
}

interface ChainWrite {
  readonly link: number;
  readonly startedAt: number;
  /** The tick at which the write was first known to be applied. Infinity until then. */
  knownAt: number;
}

/** The span of time in which a snapshot was taken. */
export interface Span {
  readonly askedAt: number;
  readonly readyAt: number;
}

/**
 * Records the writes to the links, in order, to check that snapshots are crash-consistent. A
 * snapshot must contain every write that was known to be applied before the snapshot was requested,
 * or before any write that it contains was sent.
 */
export class Moments {
  readonly links: readonly Link[];
  /** The write of number n is at index n - 1. */
  readonly #writes: ChainWrite[] = [];
  readonly #nowMs: () => number;
  /** The time of each tick. */
  readonly #ticksMs: number[] = [];

  constructor(links: readonly Link[], nowMs: () => number) {
    this.links = links;
    this.#nowMs = nowMs;
  }

  tick(): number {
    return this.#ticksMs.push(this.#nowMs());
  }

  /** The last tick at or before `ms`, or 0 if there is none. */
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

  /** Describes why a snapshot is inconsistent, or returns null. `found` has each link's number. */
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

/** Returns null if the sectors hold different numbers, which means a torn write. */
export function numberIn(data: Buffer): number | null {
  const number = data.readUIntBE(0, 6);
  for (let at = sectorBytes; at < data.length; at += sectorBytes) {
    if (data.readUIntBE(at, 6) !== number) return null;
  }
  return number;
}
