import { isPastBranch } from "../../cluster/branch-numbers.ts";
import { firstAbove, hasBetween, liveGeneration } from "../../cluster/branches.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { hasStoredChunk } from "../../map/table/grain.ts";
import { storedBytesOf } from "../../map/table/stored-parts.ts";
import { sectorBytes } from "../../sizes.ts";
import type { BranchLines, Line } from "./reading-lines.ts";

/** The most sets of snapshots that one count tells apart: all ranges of 127 snapshots. */
const setsMax = 8192;

/** Data as hosts see them, and what their copies or fragments take on the bricks. */
export interface Amount {
  bytes: number;
  storedBytes: number;
}

/** The data that only one volume and its history read. They count for their first line. */
class OwnSpace {
  /** What the volume reads now, and what it does not. */
  readonly data: Amount = { bytes: 0, storedBytes: 0 };
  readonly history: Amount = { bytes: 0, storedBytes: 0 };
  /** The bytes that only recovery points read. */
  recoveryPointBytes = 0;
  /** The bytes that only one snapshot reads, by its generation. */
  readonly snapshotBytes = new Map<number, number>();
}

/** The readers of a sector in one line. Its snapshots `from` to before `to` are among them. */
interface Readers {
  readonly at: number;
  readonly line: Line;
  readonly from: number;
  readonly to: number;
  readonly isLive: boolean;
  readonly hasRecoveryPoints: boolean;
}

/**
 * Divides the records of one branch in one shard by who reads them (docs/internals/space.md). A
 * chunk counts with the sectors that are read, and for each grain that names it.
 */
export class SnapshotSpace {
  readonly readers: BranchLines;
  /** What is read, apart from the present records of a branch that is written. */
  bytes = 0;
  /** The part of those present records that this count has seen. */
  presentBytes = 0;
  /** What several volumes read, themselves or through their history. */
  readonly shared: Amount = { bytes: 0, storedBytes: 0 };
  readonly own = new Map<Line, OwnSpace>();
  /** Some sets of snapshots have been left out. */
  isShortened = false;
  /** The stored bytes that only snapshots read, by the JSON of their `[at, from, to]`. */
  readonly #sets = new Map<string, number>();
  /** The same as JSON, once the count has ended. That takes a fifth of the memory. */
  #packedSets = "[]";

  constructor(readers: BranchLines) {
    this.readers = readers;
  }

  /** Adds a grain, given its present record and all older ones. See `seenUntil` for the rest. */
  addGrain(
    records: readonly Omit<TableEntry, "bytes">[],
    seenUntil: (line: Line) => Uint32Array,
  ): void {
    const seen = new Map<Line, Uint32Array>();
    const seenBy = (line: Line) => seen.getOrInsertComputed(line, seenUntil);
    for (const part of partsIn(records)) {
      const end = part.sector + part.end - part.first;
      for (let sector = part.sector; sector < end;) {
        const { readers, next } = this.#readersOf(part, { sector, end }, seenBy);
        const bytes = (next - sector) * sectorBytes;
        if (part.upTo === liveGeneration && this.readers.isWritten) this.presentBytes += bytes;
        else if (readers.length > 0) this.bytes += bytes;
        if (readers.length > 0) this.#add(readers, { bytes, storedBytes: bytes * part.cost });
        sector = next;
      }
    }
  }

  finish(): void {
    this.#packedSets = `[${[...this.#sets].map(([set, bytes]) => `[${set},${bytes}]`)}]`;
    this.#sets.clear();
  }

  /** The stored bytes that none but the `deleted` snapshots read, of those that `exist`. */
  freedBy(deleted: ReadonlySet<string>, exist: ReadonlySet<string>): number {
    const { lines } = this.readers;
    if (!lines.some(({ ids }) => ids.some((id) => deleted.has(id)))) return 0;
    let sum = 0;
    for (const [set, bytes] of JSON.parse(this.#packedSets) as [number[][], number][]) {
      const ids = set.flatMap(([at, from, to]) => lines[at!]!.ids.slice(from, to));
      const isFreed = ids.every((id) => deleted.has(id) || !exist.has(id));
      if (isFreed && ids.some((id) => deleted.has(id))) sum += bytes;
    }
    return sum;
  }

  /** The readers of `sector`, which are the same up to `next`. */
  #readersOf(
    part: ChunkPart,
    { sector, end }: { sector: number; end: number },
    seenBy: (line: Line) => Uint32Array,
  ): { readers: Readers[]; next: number } {
    const { branch, lines } = this.readers;
    const readers: Readers[] = [];
    let next = end;
    for (const [at, line] of lines.entries()) {
      let { after, upTo } = part;
      if (line.branch !== branch) {
        const { generation } = line.origins.find((origin) => origin.branch === branch)!;
        if (generation <= after || generation > upTo) continue;
        const until = seenBy(line);
        [after, upTo] = [0, until[sector]!];
        const otherAt = until.subarray(sector, next).findIndex((it) => it !== upTo);
        if (otherAt > 0) next = sector + otherAt;
      }
      const [from, to] = [firstAbove(line.generations, after), firstAbove(line.generations, upTo)];
      const isLive = line.isLive && upTo === liveGeneration;
      const hasRecoveryPoints = line.recoveryPoints.some((list) => hasBetween(list, after, upTo));
      if (from === to && !isLive && !hasRecoveryPoints) continue;
      readers.push({ at, line, from, to, isLive, hasRecoveryPoints });
      // The other clones of a template would change nothing, and each costs a look-up.
      if (isShared(readers) && !areSnapshots(readers)) break;
    }
    return { readers, next };
  }

  #add(readers: readonly Readers[], amount: Amount): void {
    if (areSnapshots(readers)) {
      const set = JSON.stringify(readers.map(({ at, from, to }) => [at, from, to]));
      const before = this.#sets.get(set);
      if (before === undefined && this.#sets.size === setsMax) this.isShortened = true;
      else this.#sets.set(set, (before ?? 0) + amount.storedBytes);
    }
    if (isShared(readers)) addTo(this.shared, amount);
    else this.#addOwn(readers, amount);
  }

  #addOwn(readers: readonly Readers[], amount: Amount): void {
    const { line, from } = readers[0]!;
    const own = this.own.getOrInsertComputed(line, () => new OwnSpace());
    const isData = readers.some(({ isLive }) => isLive);
    addTo(isData ? own.data : own.history, amount);
    if (isData) return;
    const snapshotCount = readers.reduce((sum, it) => sum + it.to - it.from, 0);
    if (snapshotCount === 0) own.recoveryPointBytes += amount.bytes;
    else if (snapshotCount === 1 && areSnapshots(readers)) {
      const generation = line.generations[from]!;
      own.snapshotBytes.set(generation, (own.snapshotBytes.get(generation) ?? 0) + amount.bytes);
    }
  }
}

export function addTo(sum: Amount, { bytes, storedBytes }: Amount): void {
  sum.bytes += bytes;
  sum.storedBytes += storedBytes;
}

function isShared(readers: readonly Readers[]): boolean {
  return readers.some(({ line }) => line.uuid !== readers[0]!.line.uuid);
}

function areSnapshots(readers: readonly Readers[]): boolean {
  return !readers.some(({ isLive, hasRecoveryPoints }) => isLive || hasRecoveryPoints);
}

/** A range of a chunk's sectors, visible to snapshots of the generations in (`after`, `upTo`]. */
interface ChunkPart {
  readonly first: number;
  readonly end: number;
  /** Where it begins in the grain. */
  readonly sector: number;
  readonly after: number;
  readonly upTo: number;
  /** The bytes on bricks for each of its bytes. */
  readonly cost: number;
}

function partsIn(records: readonly Omit<TableEntry, "bytes">[]): ChunkPart[] {
  const chunks = new Map<string, ChunkPart[]>();
  for (const { branch, generation, value } of records) {
    const [after, upTo] = [value.generation, isPastBranch(branch) ? generation : liveGeneration];
    for (const extent of value.extents) {
      if (!hasStoredChunk(extent)) continue;
      const { key, firstSector: sector, chunkSector: first, sectorCount, chunkSectors } = extent;
      const cost = storedBytesOf(extent) / (chunkSectors * sectorBytes);
      const part = { first, end: first + sectorCount, sector, after, upTo, cost };
      chunks.getOrInsert(key.toString("latin1"), []).push(part);
    }
  }
  return [...chunks.values()].flatMap(disjointParts);
}

/** Splits overlapping parts of one chunk, so that each sector is counted once. */
function disjointParts(parts: readonly ChunkPart[]): readonly ChunkPart[] {
  if (parts.length === 1) return parts;
  const cuts = [...new Set(parts.flatMap(({ first, end }) => [first, end]))].sort((a, b) => a - b);
  return cuts.flatMap((first, at) => {
    const covering = parts.filter((part) => part.first <= first && first < part.end);
    const newest = covering.at(-1);
    if (newest === undefined) return [];
    // There may be more parts than a call can take as arguments.
    const after = covering.reduce((least, part) => Math.min(least, part.after), liveGeneration);
    const upTo = covering.reduce((most, part) => Math.max(most, part.upTo), 0);
    const sector = newest.sector + first - newest.first;
    return { first, end: cuts[at + 1]!, sector, after, upTo, cost: newest.cost };
  });
}
