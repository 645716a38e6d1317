import { keepsUnits } from "../../crypt/unit-cut.ts";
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
import { type HeldChunk, partBytesOf, type SizedChunk } from "../../map/table/stored-parts.ts";
import { lend } from "../../memory/lent-memory.ts";
import { sectorBytes } from "../../sizes.ts";
import { keyName } from "../../store/index/chunk-index.ts";
import type { DefragOptions } from "./defrag-options.ts";

/**
 * Small writes cause two problems. A large chunk is kept as long as any of its sectors is in use,
 * so its overwritten (*hidden*) sectors waste space. And a grain spread over many small chunks is
 * slow to read. A rewrite fixes either by copying sectors into new chunks:
 *
 * - a *split* copies a chunk's live sectors into smaller chunks, and frees the rest;
 * - a *pack* copies the grain's current data into one chunk.
 *
 * Every sector keeps its position in the grain, and all the grain's records, current and past, move
 * to the new chunks together. So snapshots store nothing twice, and ciphertext stays valid.
 */

export interface SectorRun {
  readonly firstSector: number;
  readonly sectorCount: number;
}

/** An existing chunk and its position in a grain. It may extend beyond the grain's ends. */
export interface Source extends SectorRun, HeldChunk {
  readonly keyDomain: number | undefined;
  /** For each sector of the chunk, 1 if some record of the grain reads it. */
  readonly isRead: Uint8Array;
}

/** A chunk that a rewrite will create. Sectors outside its `parts` are unused zero padding. */
export interface NewChunk extends SectorRun {
  readonly keyDomain: number | undefined;
  readonly parts: readonly (SectorRun & { readonly source: Source })[];
}

export type StoredChunk = NewChunk & HeldChunk;

/** The chunks that these records of one grain reference, by `sourceName`. */
export function sourcesOf(records: readonly (readonly Extent[])[]): Map<string, Source> {
  const sources = new Map<string, Source>();
  for (const extent of records.flat().filter(hasStoredChunk)) {
    const { key, owner, holders, keyDomain, chunkSector, chunkSectors: sectorCount } = extent;
    const firstSector = extent.firstSector - chunkSector;
    const name = sourceName(plainKeyOf(extent), firstSector);
    let source = sources.get(name);
    if (source === undefined) {
      const isRead = new Uint8Array(sectorCount);
      const place = { firstSector, sectorCount, key, owner, holders, keyDomain, isRead };
      source = withForm(place, extent);
      sources.set(name, source);
    }
    source.isRead.fill(1, chunkSector, chunkSector + extent.sectorCount);
  }
  return sources;
}

/** A chunk may appear at several positions in a grain. Each position is a separate source. */
function sourceName(key: Buffer, firstSector: number): string {
  return `${keyName(key)}${firstSector}`;
}

function sourceNameOf(extent: Extent): string {
  return sourceName(plainKeyOf(extent), extent.firstSector - extent.chunkSector);
}

/** The log space that one copy of each of these chunks takes. */
export function logBytesOf(chunks: readonly SectorRun[]): number {
  return chunks.reduce((sum, run) => sum + recordBytesInBatch(run.sectorCount * sectorBytes), 0);
}

/** The log space that the chunk takes on each of its holders, as a copy or a fragment. */
export function heldBytesOf(source: Source): number {
  return recordBytesInBatch(partBytesOf(chunkOf(source)));
}

export function chunkOf(source: Source): SizedChunk {
  return { ...source, chunkSectors: source.sectorCount };
}

/**
 * Plans the smaller chunks that will keep the source chunk's live sectors. Their size matches the
 * apparent size of the host's overwrites, and is at least 4 KiB. The next such write then replaces
 * a whole chunk, so no byte is split twice.
 */
export function planSplit(source: Source): NewChunk[] {
  const runs = runsOf(source.keyDomain === undefined ? source : inWholeUnits(source));
  // Infer the overwrite size: every border between live and dead sectors is a multiple of it.
  const borders = runs
    .flatMap((run) => [run.firstSector, endOf(run)])
    .filter((sector) => sector > source.firstSector && sector < endOf(source))
    .reduce((bits, sector) => bits | sector, 0);
  const pieceSectors = Math.max(unitSectors, borders & -borders);
  return runs.flatMap((run) => {
    const pieces: NewChunk[] = [];
    for (let firstSector = run.firstSector; firstSector < endOf(run); ) {
      const end = Math.min(endOf(run), firstSector - (firstSector % pieceSectors) + pieceSectors);
      const piece = { firstSector, sectorCount: end - firstSector };
      pieces.push({ ...piece, keyDomain: source.keyDomain, parts: [{ ...piece, source }] });
      firstSector = end;
    }
    return pieces;
  });
}

/** Rounds the live sectors out to encryption units, which decrypt only as a whole (xts.ts). */
function inWholeUnits(source: Source): Source {
  const isRead = source.isRead.slice();
  const firstUnit = Math.ceil(source.firstSector / unitSectors) * unitSectors - source.firstSector;
  for (let at = firstUnit; at + unitSectors <= isRead.length; at += unitSectors) {
    const unit = isRead.subarray(at, at + unitSectors);
    if (unit.includes(1)) unit.fill(1);
  }
  return { ...source, isRead };
}

/** The contiguous ranges of the source chunk's live sectors, as offsets in the grain. */
function runsOf({ firstSector, isRead }: Source): SectorRun[] {
  const runs: SectorRun[] = [];
  for (let from = isRead.indexOf(1); from >= 0; ) {
    const found = isRead.indexOf(0, from);
    const to = found < 0 ? isRead.length : found;
    runs.push({ firstSector: firstSector + from, sectorCount: to - from });
    from = isRead.indexOf(1, to);
  }
  return runs;
}

/** A grain is merged into one chunk only if at most one in this many sectors would be a hole. */
const holeShare = 4;

/**
 * Plans to merge the grain's current data into one chunk, from its first mapped sector to its last.
 * Returns null if the grain should stay as it is. `sources` must cover all the grain's versions.
 * Sectors that only snapshots read get chunks of their own, so that the old chunks can be freed.
 */
export function planPack(
  present: readonly Extent[],
  sources: ReadonlyMap<string, Source>,
  options: Pick<DefragOptions, "chunksMin" | "wasteSectorsMin">,
): NewChunk[] | null {
  const [first] = present;
  if (first === undefined) return null;
  const { firstSector, keyDomain } = first;
  if (present.some((extent) => !hasStoredChunk(extent) || extent.keyDomain !== keyDomain))
    return null;
  const span = { firstSector, sectorCount: endOf(present.at(-1)!) - firstSector };
  const parts = present.map((extent) => {
    const source = sources.get(sourceNameOf(extent))!;
    return { firstSector: extent.firstSector, sectorCount: extent.sectorCount, source };
  });
  const old = new Map(parts.map(({ source }) => [keyName(source.key), source]));
  if (old.size < 2 || (span.sectorCount - sectorsIn(parts)) * holeShare > span.sectorCount) {
    return null;
  }
  const rests = [...new Set(parts.map(({ source }) => source))].flatMap((source) => {
    const isRead = source.isRead.slice();
    for (const part of parts) {
      const from = part.firstSector - source.firstSector;
      if (part.source === source) isRead.fill(0, from, from + part.sectorCount);
    }
    return planSplit({ ...source, isRead });
  });
  const freedSectors = sectorsIn([...old.values()]) - sectorsIn([span, ...rests]);
  if (old.size < options.chunksMin && freedSectors < options.wasteSectorsMin) return null;
  // The ciphertext is copied as it is, so every sector must stay in the same encryption unit.
  if (keyDomain !== undefined && !present.every((extent) => keepsUnits(extent, span))) return null;
  return [...rests, { ...span, keyDomain, parts }];
}

/**
 * Assembles the planned chunk's bytes, which the caller must return with `giveBack`. Returns null
 * if an old chunk's length disagrees with the map.
 */
export function contentOf(chunk: NewChunk, bytesOf: (key: Buffer) => Buffer): Buffer | null {
  const isFitting = ({ source }: NewChunk["parts"][number]) =>
    bytesOf(plainKeyOf(source)).length === source.sectorCount * sectorBytes;
  if (!chunk.parts.every(isFitting)) return null;
  const content = lend(chunk.sectorCount * sectorBytes);
  if (sectorsIn(chunk.parts) < chunk.sectorCount) content.fill(0);
  for (const { firstSector, sectorCount, source } of chunk.parts) {
    const from = (firstSector - source.firstSector) * sectorBytes;
    const to = (firstSector - chunk.firstSector) * sectorBytes;
    bytesOf(plainKeyOf(source)).copy(content, to, from, from + sectorCount * sectorBytes);
  }
  return content;
}

/**
 * Points every copied sector of the extents at its new chunk. Returns null if none was copied.
 * Chunks are immutable, so this is valid for any record of the grain, even one written after the
 * plan was made. A sector that is in two new chunks moves to the later one.
 */
export function repointed(
  extents: readonly Extent[],
  chunks: readonly StoredChunk[],
): readonly Extent[] | null {
  const moved: Extent[] = [];
  for (const chunk of chunks) {
    const { key, owner, holders, sectorCount: chunkSectors } = chunk;
    for (const part of chunk.parts) {
      for (const extent of extents) {
        const firstSector = Math.max(part.firstSector, extent.firstSector);
        const sectorCount = Math.min(endOf(part), endOf(extent)) - firstSector;
        if (sectorCount <= 0 || !isFrom(extent, part.source)) continue;
        const chunkSector = firstSector - chunk.firstSector;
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

function isFrom(extent: Extent, source: Source): boolean {
  const isThere = extent.firstSector - extent.chunkSector === source.firstSector;
  if (!isThere || extent.keyDomain !== source.keyDomain) return false;
  return plainKeyOf(extent).equals(plainKeyOf(source));
}

/** Appends the extent, or extends the last one if they are contiguous in the same chunk. */
function addJoined(extents: Extent[], next: Extent): void {
  const last = extents.at(-1);
  const goesOn =
    last?.key === next.key &&
    endOf(last) === next.firstSector &&
    last.chunkSector + last.sectorCount === next.chunkSector;
  if (!goesOn) extents.push(next);
  else extents[extents.length - 1] = { ...last, sectorCount: last.sectorCount + next.sectorCount };
}

function endOf({ firstSector, sectorCount }: SectorRun): number {
  return firstSector + sectorCount;
}

function sectorsIn(runs: readonly SectorRun[]): number {
  return runs.reduce((sum, { sectorCount }) => sum + sectorCount, 0);
}
