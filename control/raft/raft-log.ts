import { assert } from "../../brick/assert.ts";
import { copyIfPinning } from "../../brick/memory/small-buffers.ts";
import type { Entry, Hole } from "./raft-types.ts";

/**
 * The log in memory, without compacted entries. A hole is an entry whose content was lost but whose
 * index and term are known. It counts for log matching and votes like any other entry, and any peer
 * can supply its content.
 */
export class RaftLog {
  #baseIndex: number;
  #baseTerm: number;
  #entries: (Entry | Hole)[] = [];
  /** The indexes of entries whose payload is lost, ascending. Nearly always empty. */
  #holes: number[] = [];
  #bytes = 0;

  /** Takes the index and term of the entry before the first one kept. */
  constructor(baseIndex: number, baseTerm: number) {
    this.#baseIndex = baseIndex;
    this.#baseTerm = baseTerm;
  }

  get baseIndex(): number {
    return this.#baseIndex;
  }

  get lastIndex(): number {
    return this.#baseIndex + this.#entries.length;
  }

  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#baseTerm;
  }

  /** The total payload bytes of the entries in memory. */
  get bytes(): number {
    return this.#bytes;
  }

  get holes(): readonly number[] {
    return this.#holes;
  }

  /** The last index before the first damaged entry, or the log's last index if there is none. */
  get wholeThroughIndex(): number {
    return this.#holes.length > 0 ? this.#holes[0]! - 1 : this.lastIndex;
  }

  /** The term of the entry at `index`; null outside [baseIndex, lastIndex]. */
  termAt(index: number): number | null {
    if (index === this.#baseIndex) return this.#baseTerm;
    return this.#entries[index - this.#baseIndex - 1]?.term ?? null;
  }

  /** The entry at `index`; null if it is damaged or outside the log. */
  entryAt(index: number): Entry | null {
    const entry = this.#entries[index - this.#baseIndex - 1];
    return entry === undefined || !("payload" in entry) ? null : entry;
  }

  isHole(index: number): boolean {
    return this.#holes.includes(index);
  }

  append(entry: Entry | Hole): void {
    assert(entry.index === this.lastIndex + 1, "entries of a log are dense");
    assert(entry.term >= this.lastTerm, "terms of a log do not go down");
    if ("payload" in entry) {
      this.#entries.push(kept(entry));
      this.#bytes += entry.payload.length;
    } else {
      this.#entries.push(entry);
      this.#holes.push(entry.index);
    }
  }

  /** Truncates the log after `index`. */
  cutAfter(index: number): void {
    assert(index >= this.#baseIndex && index <= this.lastIndex);
    this.#forget(this.#entries.splice(index - this.#baseIndex));
    this.#holes = this.#holes.filter((hole) => hole <= index);
  }

  fill(entry: Entry): void {
    assert(this.isHole(entry.index) && this.termAt(entry.index) === entry.term);
    this.#entries[entry.index - this.#baseIndex - 1] = kept(entry);
    this.#bytes += entry.payload.length;
    this.#holes = this.#holes.filter((hole) => hole !== entry.index);
  }

  /** Discards the entries up to `index`. */
  compactThrough(index: number): void {
    if (index <= this.#baseIndex) return;
    const term = this.termAt(index);
    assert(term !== null, "a log is compacted within itself");
    this.#forget(this.#entries.splice(0, index - this.#baseIndex));
    this.#baseIndex = index;
    this.#baseTerm = term;
    this.#holes = this.#holes.filter((hole) => hole > index);
  }

  /** Empties the log, which then continues after the given entry. */
  reset(baseIndex: number, baseTerm: number): void {
    this.#baseIndex = baseIndex;
    this.#baseTerm = baseTerm;
    this.#entries = [];
    this.#holes = [];
    this.#bytes = 0;
  }

  /** Entries from `fromIndex` up to a limit or damage. The first may exceed `bytesMax`. */
  slice(
    fromIndex: number,
    limits: { toIndex: number; bytesMax: number; countMax: number },
  ): Entry[] {
    const out: Entry[] = [];
    let bytes = 0;
    for (let index = fromIndex; index <= limits.toIndex; index += 1) {
      const entry = this.entryAt(index);
      if (entry === null || out.length >= limits.countMax) break;
      bytes += entry.payload.length;
      if (bytes > limits.bytesMax && out.length > 0) break;
      out.push(entry);
    }
    return out;
  }

  #forget(entries: readonly (Entry | Hole)[]): void {
    for (const entry of entries) if ("payload" in entry) this.#bytes -= entry.payload.length;
  }
}

/** Copies the payload if it is a slice of a larger buffer, which it would keep alive for hours. */
function kept(entry: Entry): Entry {
  return { ...entry, payload: copyIfPinning(entry.payload) };
}
