import { rangeToDecrypt } from "../../crypt/volume-cipher.ts";
import { unitSectors } from "../../crypt/xts.ts";
import { recordBytesInBatch } from "../../log/batch-format.ts";
import {
  type Extent,
  hasStoredChunk,
  layOver,
  plainKeyOf,
  withForm,
  withKeyDomain,
} from "../../map/table/grain.ts";
import { type HeldChunk, partBytesOf } from "../../map/table/stored-parts.ts";
import { pooledZeros } from "../../memory/pooled-zeros.ts";
import { sectorBytes, sectorsPerGrain } from "../../sizes.ts";
import { keyName } from "../../store/index/chunk-index.ts";

/**
 * Small writes cause two problems. A large chunk is kept as long as any of its sectors is in use,
 * so its overwritten (*hidden*) sectors waste space. And a grain spread over many small chunks is
 * slow to read. A *pack* mends both: it copies the grain's present data into one chunk, and what
 * only past records read into further ones.
 *
 * All the grain's records move to the new chunks together, so snapshots store nothing twice.
 */

/** A rewrite holds its chunks in memory, and a journal can keep thousands in one grain. */
export const rewriteChunksMax = 16;

/** A chunk that records of one grain name, as its first extent describes it. */
export interface Source extends Extent {
  /** For each sector of the chunk, 1 if a record reads it or needs it for decryption. */
  readonly isRead: Uint8Array;
}

/** Sectors of an old chunk, and where they go in a new one. */
interface Part {
  readonly source: Source;
  readonly fromSector: number;
  readonly toSector: number;
  sectorCount: number;
}

/** A chunk that a rewrite will create. Its parts follow one another without gaps. */
export interface NewChunk {
  sectorCount: number;
  readonly keyDomain: number | undefined;
  readonly parts: Part[];
}

export type StoredChunk = NewChunk & HeldChunk;

/** The chunks that these records of one grain reference, by `sourceName`. */
export function sourcesOf(records: readonly (readonly Extent[])[]): Map<string, Source> {
  const sources = new Map<string, Source>();
  for (const extents of records) {
    for (const extent of extents.filter(hasStoredChunk)) {
      const name = sourceName(extent);
      let source = sources.get(name);
      if (source === undefined) {
        source = { ...extent, isRead: pooledZeros(extent.chunkSectors) };
        sources.set(name, source);
      }
      source.isRead.fill(1, ...neededRange(extent));
    }
  }
  return sources;
}

export function sourceName(extent: Extent): string {
  const name = keyName(plainKeyOf(extent));
  return extent.keyDomain === undefined
    ? name
    : `${name}${extent.keyDomain}/${unitOffsetOf(extent)}`;
}

/** The sectors of its chunk that an extent needs. A unit of ciphertext decrypts only as a whole. */
function neededRange(extent: Extent): [from: number, to: number] {
  const { firstSector, sectorCount, chunkSector, keyDomain } = extent;
  if (keyDomain === undefined) return [chunkSector, chunkSector + sectorCount];
  const { wanted } = rangeToDecrypt(extent, firstSector, firstSector + sectorCount);
  const shift = chunkSector - firstSector;
  return [wanted.firstSector + shift, wanted.endSector + shift];
}

/** The first sector of the chunk that begins a unit of encryption. */
function unitOffsetOf({ firstSector, chunkSector }: Extent): number {
  return (chunkSector - firstSector) & (unitSectors - 1);
}

/** The sectors of a chunk that can go anywhere. Ciphertext outside whole units cannot (xts.ts). */
function movableRange(source: Source): [from: number, to: number] {
  if (source.keyDomain === undefined) return [0, source.chunkSectors];
  const from = Math.min(unitOffsetOf(source), source.chunkSectors);
  return [from, source.chunkSectors - ((source.chunkSectors - from) % unitSectors)];
}

export function readSectorsOf({ isRead }: Source): number {
  let count = 0;
  for (let at = 0; at < isRead.length; at += 1) count += isRead[at]!;
  return count;
}

/** The space that one copy of each of these chunks takes. */
export function logBytesOf(chunks: readonly { readonly sectorCount: number }[]): number {
  return chunks.reduce((sum, run) => sum + recordBytesInBatch(run.sectorCount * sectorBytes), 0);
}

/** The space that the chunk takes on each of its holders, as a copy or a fragment. */
export function heldBytesOf(source: Source): number {
  return recordBytesInBatch(partBytesOf(source));
}

/** A plan that stores the chunk again as it is, for a change of its form. */
export function planWhole(source: Source): NewChunk {
  const { chunkSectors: sectorCount, keyDomain } = source;
  return { sectorCount, keyDomain, parts: [{ source, fromSector: 0, toSector: 0, sectorCount }] };
}

export interface Pack {
  readonly chunks: readonly NewChunk[];
  /** The chunks that no record needs afterwards. */
  readonly sources: readonly Source[];
  /** The present sectors that are merged with those of the largest source. */
  readonly scatteredSectors: number;
}

/**
 * Plans a pack of the sources that `mayMove`, which must come from all the grain's records. Each
 * pack leaves fewer sectors or fewer present chunks, so packing ends: then the plan is empty.
 */
export function planPack(
  present: readonly Extent[],
  sources: ReadonlyMap<string, Source>,
  mayMove: (source: Source) => boolean = () => true,
): Pack {
  const hasHidden = (source: Source) => source.isRead.includes(0);
  const isRagged = (source: Source) => {
    const [from, to] = movableRange(source);
    return to - from < source.chunkSectors;
  };
  const stored = present.filter(hasStoredChunk);
  const reads = stored
    .map((extent) => ({ extent, source: sources.get(sourceName(extent))! }))
    .filter(({ source }) => source.keyDomain === stored[0]!.keyDomain)
    .filter(({ source }) => (hasHidden(source) || !isRagged(source)) && mayMove(source));
  const presentSectors = new Map<Source, number>();
  for (const { extent, source } of reads) {
    presentSectors.set(source, (presentSectors.get(source) ?? 0) + extent.sectorCount);
  }
  const packer = new Packer();
  if (presentSectors.size > 1 || reads.some(({ source }) => hasHidden(source))) {
    for (const { extent, source } of reads) packer.take(source, ...neededRange(extent));
    packer.closeChunk();
  }
  const others = [...sources.values()].filter(
    (source) => !presentSectors.has(source) && hasHidden(source) && mayMove(source),
  );
  const moved = [...packer.sources, ...others.slice(0, rewriteChunksMax)];
  for (const source of moved) packer.take(source, 0, source.chunkSectors);
  const counts = [...presentSectors.values()];
  const scatteredSectors = counts.reduce((sum, count) => sum + count, -Math.max(0, ...counts));
  return { chunks: packer.chunks, sources: moved, scatteredSectors };
}

/** Fills new chunks with sectors of old ones, and takes each sector only once. */
class Packer {
  readonly chunks: NewChunk[] = [];
  /** For each sector of a source, 1 until it has been taken. */
  readonly #left = new Map<Source, Uint8Array>();
  #open: NewChunk | null = null;

  get sources(): Iterable<Source> {
    return this.#left.keys();
  }

  closeChunk(): void {
    this.#open = null;
  }

  /** Takes the sectors in [from, to) of the source that are read. */
  take(source: Source, from: number, to: number): void {
    let left = this.#left.get(source);
    if (left === undefined) this.#left.set(source, (left = Buffer.from(source.isRead)));
    const [movableFrom, movableTo] = movableRange(source);
    for (let at = from; at < to;) {
      if (left[at] === 0) {
        at += 1;
        continue;
      }
      // Sectors that were encrypted singly get a chunk that is too short to look like a unit.
      const isMovable = at >= movableFrom && at < movableTo;
      const chunk = isMovable ? this.#openFor(source) : this.#newChunk(source);
      const border = at < movableFrom ? movableFrom : isMovable ? movableTo : to;
      const end = Math.min(to, border, at + sectorsPerGrain - chunk.sectorCount);
      const part = { source, fromSector: at, toSector: chunk.sectorCount, sectorCount: 0 };
      for (; at < end && left[at] === 1; at += 1) left[at] = 0;
      part.sectorCount = at - part.fromSector;
      chunk.parts.push(part);
      chunk.sectorCount += part.sectorCount;
    }
  }

  #openFor(source: Source): NewChunk {
    const open = this.#open;
    const fits = open !== null && open.keyDomain === source.keyDomain;
    this.#open = fits && open.sectorCount < sectorsPerGrain ? open : this.#newChunk(source);
    return this.#open;
  }

  #newChunk({ keyDomain }: Source): NewChunk {
    const chunk = { sectorCount: 0, keyDomain, parts: [] };
    this.chunks.push(chunk);
    return chunk;
  }
}

/** The planned chunk as extents of old chunks, whose `firstSector` counts in the new one. */
export function recipeParts({ parts }: NewChunk): Extent[] {
  return parts.map(({ source, fromSector, toSector, sectorCount }) => {
    const { chunkSectors, key, owner, holders } = source;
    const place = { firstSector: toSector, sectorCount, chunkSector: fromSector };
    return withForm({ ...place, chunkSectors, key, owner, holders }, source);
  });
}

/**
 * Points every copied sector of the extents at its new chunk. Returns null if none was copied.
 * Chunks are immutable, so this is valid for any record of the grain, even one written after the
 * plan was made.
 */
export function repointed(
  extents: readonly Extent[],
  chunks: readonly StoredChunk[],
): readonly Extent[] | null {
  const byName = Map.groupBy(extents.filter(hasStoredChunk), sourceName);
  const moved: Extent[] = [];
  for (const chunk of chunks) {
    const { key, owner, holders, sectorCount: chunkSectors } = chunk;
    for (const { source, fromSector, toSector, sectorCount: partSectors } of chunk.parts) {
      for (const extent of byName.get(sourceName(source)) ?? []) {
        const from = Math.max(fromSector, extent.chunkSector);
        const to = Math.min(fromSector + partSectors, extent.chunkSector + extent.sectorCount);
        if (to <= from) continue;
        const firstSector = extent.firstSector + from - extent.chunkSector;
        const [sectorCount, chunkSector] = [to - from, toSector + from - fromSector];
        const place = { firstSector, sectorCount, chunkSector, chunkSectors, key, owner, holders };
        addJoined(moved, withForm(withKeyDomain(place, chunk.keyDomain), chunk));
      }
    }
  }
  const all = layOver(extents, moved).map((extent) => inNewForm(extent, chunks));
  return moved.length === 0 && all.every((extent, at) => extent === extents[at]) ? null : all;
}

/**
 * A chunk that a grain names in several places changes its form in all of them. So the extents of a
 * record never disagree on a fragment's holder, which a rehint changes in all of them alike.
 */
function inNewForm(extent: Extent, chunks: readonly StoredChunk[]): Extent {
  const chunk = chunks.findLast(({ key }) => key.equals(extent.key));
  const { dataFragments, ...rest } = extent;
  if (chunk === undefined || (dataFragments ?? chunk.dataFragments) === undefined) return extent;
  return withForm(
    { ...rest, owner: chunk.owner, holders: chunk.holders },
    { dataFragments: chunk.dataFragments },
  );
}

/** Appends the extent, or extends the last one if they are contiguous in the same chunk. */
function addJoined(extents: Extent[], next: Extent): void {
  const last = extents.at(-1);
  const goesOn =
    last?.key === next.key &&
    last.firstSector + last.sectorCount === next.firstSector &&
    last.chunkSector + last.sectorCount === next.chunkSector;
  if (!goesOn) extents.push(next);
  else extents[extents.length - 1] = { ...last, sectorCount: last.sectorCount + next.sectorCount };
}

/** The old chunks from which these new ones are made, each once. */
export function sourcesReadFor(chunks: readonly NewChunk[]): Source[] {
  return [...new Set(chunks.flatMap(({ parts }) => parts.map(({ source }) => source)))];
}
