import { assert } from "../../assert.ts";
import { dataFragmentCounts, fragmentsMax } from "../../chunk/fragment.ts";
import { noOwner, type OwnedKey, type Owner, readOwner } from "../../chunk/owner.ts";
import { SmallBufferPool } from "../../memory/small-buffers.ts";
import { readUint64, writeUint64 } from "../../memory/uint64.ts";
import { type BrickNumber, KiB, sectorsPerGrain } from "../../sizes.ts";
import { type ChunkForm, fragmentIndexOf } from "./stored-parts.ts";

/** The most bricks that an extent lists as holding its chunk. That is enough to find a copy. */
export const holdersMax = 8;
export const keyBytes = 32;
/** The chunk key that stands for explicit zeros. No chunk hashes to it. Do not modify it. */
export const zeroKey = Buffer.alloc(keyBytes);
/**
 * The key of a "nothing" extent: sectors unmapped in a clone, which hide the origin's data. It has
 * the same bytes as `zeroKey`, so compare the two by identity.
 */
export const nothingKey = Buffer.alloc(keyBytes);
/**
 * Marks sectors that a mirror's primary has lost. No chunk hashes to this key, so every reader
 * finds ordinary lost data. Do not modify it.
 */
export const lostKey = Buffer.alloc(keyBytes, 0xff);

/** A range of sectors in a grain, and the part of a chunk that holds their data. */
export interface Extent extends ChunkForm {
  readonly firstSector: number;
  readonly sectorCount: number;
  /** The extent's first sector within the chunk; 0 if there is no chunk. */
  readonly chunkSector: number;
  /** The length of the whole chunk; `sectorCount` if there is no chunk. */
  readonly chunkSectors: number;
  /** The chunk's key, `zeroKey` (an unmap in an overlay) or `nothingKey` (hides the origin). */
  readonly key: Buffer;
  /** Every holder has answered a claim with this owner. Coded chunks and copies have none. */
  readonly owner: Owner;
  /**
   * The bricks that are known to have stored the chunk, at most `holdersMax`. Of a coded chunk,
   * holder i has fragment i, and 0 stands for a missing fragment. Decoding drops zeros at the end.
   */
  readonly holders: readonly BrickNumber[];
  /** The `shortDomain` of the chunk's key (crypt/). Absent if the chunk is not encrypted. */
  readonly keyDomain?: number | undefined;
}

/** Identifies the last change to a record. */
export interface LastChange {
  /** The op of the log entry that made the change. */
  readonly op: number;
  /** The snapshot generation in which the data last changed; 0 if this change keeps the data. */
  readonly generation: number;
}

/**
 * The map record of one grain, reflecting every log entry up to `op`. Extents are sorted and do not
 * overlap. A gap reads as a clone's origin data, or else as zeros. In an overlay (catch-up) table,
 * a gap is filled from the base table's record.
 */
export interface Grain extends LastChange {
  readonly extents: readonly Extent[];
  /** Only in an overlay (catch-up) table: new locations of chunks in the base table's record. */
  readonly moved?: readonly MovedChunk[];
}

/** A chunk that is now on other bricks than those listed in older extents. */
export interface MovedChunk extends OwnedKey {
  readonly holders: readonly BrickNumber[];
}

/** The most chunk relocations that a record remembers. GC finds the older ones again. */
export const movedMax = sectorsPerGrain;

/**
 * How unmapped sectors are recorded. "gap": no extent. "zeros": an explicit extent, so that an
 * overlay table hides the base table's data. "nothing": an extent that hides a clone's origin.
 */
export type Unmapped = "gap" | "zeros" | "nothing";

export function unmapSectors(
  grain: Grain | undefined,
  lastChange: LastChange,
  firstSector: number,
  sectorCount: number,
  as: Unmapped,
): Grain {
  assert(isRange(firstSector, sectorCount));
  const key = as === "zeros" ? zeroKey : nothingKey;
  const put = as === "gap" ? null : emptyExtent(key, firstSector, sectorCount);
  return replaceSectors(grain, lastChange, firstSector, sectorCount, put);
}

/**
 * Replaces the bricks that hold what is stored under the name `key`, in every extent that needs it.
 * A chunk's key changes only extents in copies that have the same owner, and a fragment's name only
 * that one holder. So a late rehint never undoes a rewrite or a write.
 */
export function rehint(grain: Grain, op: number, { key, owner, holders }: MovedChunk): Grain {
  assert(op >= grain.op && holders.length <= holdersMax && !key.equals(zeroKey));
  const extents = grain.extents.map((extent) => {
    if (extent.owner !== owner) return extent;
    if (!extent.dataFragments) return extent.key.equals(key) ? { ...extent, holders } : extent;
    const index = fragmentIndexOf(extent, key);
    if (index === null) return extent;
    const all = Array.from({ length: holdersMax }, (_, at) => extent.holders[at] ?? 0);
    all[index] = holders[0] ?? 0;
    return { ...extent, holders: all.slice(0, all.findLastIndex((brick) => brick !== 0) + 1) };
  });
  return { ...grain, op, extents };
}

/** Like `rehint`, but also remembers the new location, to apply it to the base table later. */
export function rehintOverlay(grain: Grain | undefined, op: number, chunk: MovedChunk): Grain {
  const rehinted = rehint(grain ?? { op, generation: 0, extents: [] }, op, chunk);
  const others = (rehinted.moved ?? []).filter(
    ({ key, owner }) => owner !== chunk.owner || !key.equals(chunk.key),
  );
  return { ...rehinted, moved: [...others, chunk].slice(-movedMax) };
}

/** Lays the extents `above` over the extents `below`. Where they overlap, `above` wins. */
export function layOver(below: readonly Extent[], above: readonly Extent[]): readonly Extent[] {
  let extents = below;
  for (const extent of above) {
    extents = splice(extents, extent.firstSector, extent.sectorCount, extent);
  }
  return extents;
}

/** Removes from `all` the sectors that `others` cover. */
export function withoutSectorsOf(
  all: readonly Extent[],
  others: readonly Extent[],
): readonly Extent[] {
  let extents = all;
  for (const { firstSector, sectorCount } of others) {
    extents = splice(extents, firstSector, sectorCount, null);
  }
  return extents;
}

/** Applies an overlay record to a base record, unless the base record is at least as new. */
export function overlayOver(base: Grain | undefined, overlay: Grain): Grain {
  if (base !== undefined && base.op >= overlay.op) return base;
  let below = base ?? { op: 0, generation: 0, extents: [] };
  // Relocations apply only to the base record: the overlay's own extents are newer than they are.
  for (const chunk of overlay.moved ?? []) below = rehint(below, overlay.op, chunk);
  let { extents } = below;
  for (const extent of overlay.extents) {
    const put = isZeros(extent) ? null : extent;
    extents = splice(extents, extent.firstSector, extent.sectorCount, put);
  }
  const generation = Math.max(below.generation, overlay.generation);
  return { op: overlay.op, generation, extents };
}

/** Fills a record's gaps with explicit zeros, so that no older data shows through in a merge. */
export function asWhole(grain: Grain): Grain {
  const { op, generation } = grain;
  const extents = layOver([emptyExtent(zeroKey, 0, sectorsPerGrain)], grain.extents);
  return { op, generation, extents };
}

export function mappedSectors(grain: Grain | undefined): number {
  let sectors = 0;
  if (grain === undefined) return sectors;
  for (const extent of grain.extents) if (hasChunk(extent)) sectors += extent.sectorCount;
  return sectors;
}

/**
 * Whether the extent references a chunk. Other extents always use the `zeroKey` or `nothingKey`
 * object itself, because comparing the bytes of every key would dominate the cost of a small write.
 */
export function hasChunk({ key }: Pick<Extent, "key">): boolean {
  return key !== zeroKey && key !== nothingKey;
}

export function isMarkedLost({ key }: Pick<Extent, "key">): boolean {
  return key[0] === lostKey[0] && key.equals(lostKey);
}

/** Whether the extent has a chunk that was once stored, and that upkeep may copy or rewrite. */
export function hasStoredChunk(extent: Pick<Extent, "key">): boolean {
  return hasChunk(extent) && !isMarkedLost(extent);
}

/** Whether the extent marks unmapped sectors in an overlay (catch-up) table. */
export function isZeros({ key }: Pick<Extent, "key">): boolean {
  return key === zeroKey;
}

/** Whether the extent is well formed and references a chunk. */
export function isChunkExtent(extent: Extent): boolean {
  return (
    isRange(extent.firstSector, extent.sectorCount) &&
    isPart(extent, extent.sectorCount) &&
    extent.holders.length <= holdersMax &&
    (extent.dataFragments === undefined || isCodedExtent(extent, extent.dataFragments)) &&
    (extent.compressedSectors ?? 0) < extent.chunkSectors &&
    !isZeroKey(extent.key)
  );
}

function isCodedExtent({ owner, holders }: Extent, dataFragments: number): boolean {
  if (owner !== noOwner) return false;
  return codedForms.includes(dataFragments) && holders.length <= fragmentsMax(dataFragments);
}

/** Whether the chunk is kept as it was written: in copies, and not compressed. */
export function isAsWritten({ dataFragments, compressedSectors }: ChunkForm): boolean {
  return dataFragments === undefined && !compressedSectors;
}

/**
 * Names the plain bytes of a chunk, in caches and plans. A host can write the very bytes of a
 * compressed chunk, which then have the same key and another meaning.
 */
export function plainKeyOf({ key, compressedSectors }: ChunkForm & Pick<Extent, "key">): Buffer {
  if (!compressedSectors) return key;
  const other = Buffer.from(key);
  other[29] = ~key[29]!;
  return other;
}

/** The position of a range of sectors within a chunk. */
export interface ChunkPart {
  readonly chunkSector: number;
  /** The length of the whole chunk, in sectors. */
  readonly chunkSectors: number;
}

export function isPart({ chunkSector, chunkSectors }: ChunkPart, sectorCount: number): boolean {
  return isRange(0, chunkSectors) && chunkSector + sectorCount <= chunkSectors;
}

function isRange(firstSector: number, sectorCount: number): boolean {
  return firstSector >= 0 && sectorCount >= 1 && firstSector + sectorCount <= sectorsPerGrain;
}

/** Makes an extent that has no chunk. `key` is `zeroKey` or `nothingKey`. */
function emptyExtent(key: Buffer, firstSector: number, sectorCount: number): Extent {
  const chunk = { chunkSector: 0, chunkSectors: sectorCount, key, owner: noOwner, holders: [] };
  return { firstSector, sectorCount, ...chunk };
}

/** Replaces a range of the grain's sectors with `put`, or with a gap if `put` is null. */
export function replaceSectors(
  grain: Grain | undefined,
  { op, generation: changedIn }: LastChange,
  firstSector: number,
  sectorCount: number,
  put: Extent | null,
): Grain {
  if (grain === undefined) {
    return { op, generation: changedIn, extents: put === null ? [] : [put] };
  }
  // Entries must be applied in op order, or an old write would cover a newer one.
  assert(op >= grain.op, "an entry older than the grain's record");
  const generation = Math.max(changedIn, grain.generation);
  const extents = splice(grain.extents, firstSector, sectorCount, put);
  return { ...grain, op, generation, extents };
}

/** The extents with [firstSector, +sectorCount) cut out and `put` in its place. */
function splice(
  extents: readonly Extent[],
  firstSector: number,
  sectorCount: number,
  put: Extent | null,
): Extent[] {
  const endSector = firstSector + sectorCount;
  const spliced: Extent[] = [];
  let placed = put === null;
  for (const extent of extents) {
    const first = extent.firstSector;
    const end = first + extent.sectorCount;
    if (first < firstSector) append(spliced, part(extent, first, Math.min(end, firstSector)));
    if (!placed && end > firstSector) {
      append(spliced, put!);
      placed = true;
    }
    if (end > endSector) append(spliced, part(extent, Math.max(first, endSector), end));
  }
  if (!placed) append(spliced, put!);
  return spliced;
}

function part(extent: Extent, first: number, end: number): Extent {
  const sectorCount = end - first;
  if (sectorCount === extent.sectorCount) return extent;
  if (!hasChunk(extent)) return emptyExtent(extent.key, first, sectorCount);
  const chunkSector = extent.chunkSector + first - extent.firstSector;
  return { ...extent, firstSector: first, sectorCount, chunkSector };
}

/** Appends an extent, coalescing adjacent unmapped ranges so that small unmaps do not pile up. */
function append(extents: Extent[], extent: Extent): void {
  const { key } = extent;
  const last = extents[extents.length - 1];
  if (last === undefined || hasChunk(extent) || last.key !== key) {
    extents.push(extent);
    return;
  }
  if (last.firstSector + last.sectorCount === extent.firstSector) {
    const sectorCount = last.sectorCount + extent.sectorCount;
    extents[extents.length - 1] = emptyExtent(key, last.firstSector, sectorCount);
  } else {
    extents.push(extent);
  }
}

/**
 * Grain record, version 1, big-endian:
 *
 *     version[1] = 1, zero[1], part count[2], generation[4], op[8],
 *     then the parts: moved chunks first, then extents
 *     in order of sectors. Each: firstSector[1] sectorCount[1] chunkSector[1] chunkSectors[1]
 *     codec[1] (0, or 128 + compressedSectors) form[1] (0 replicated chunk, 1 explicit zeros,
 *     2 moved chunk, 3 nothing, 4 and 5 coded with k = 2 and k = 4) key domain[2] holders[8 x 2]
 *     owner[8] key[32]
 *
 * Holders after the last are 0. Explicit zeros and "nothing" have chunkSector 0, chunkSectors =
 * sectorCount, no holders, no owner, key domain 0 and a key of zeros. Key domain 0: the chunk is
 * not encrypted. A moved chunk has holders, an owner and a key; its other fields are 0. It covers
 * no sectors, so a write leaves it alone.
 */
const recordVersion = 1;
export const recordHeaderBytes = 16;
const generationAt = 4;
const opAt = 8;
const codecZstd = 128;
const formChunk = 0;
const formZeros = 1;
const formMoved = 2;
const formNothing = 3;
/** The first form of a coded chunk. The forms follow `dataFragmentCounts`. */
export const formCoded = 4;
const codedForms: readonly number[] = dataFragmentCounts;
/** The size of an encoded extent, in records and in messages. */
export const extentBytes = 64;
const ownerAt = 24;
const keyAt = 32;
const partCountMax = sectorsPerGrain + movedMax;
export const grainRecordBytesMax = recordHeaderBytes + partCountMax * extentBytes;
/** Records are long-lived, so the pool's buffers are small: about ten records share one. */
const recordMemory = new SmallBufferPool(8 * KiB);

/** Allocates a record for `partCount` extents and moved chunks, and writes its header. */
export function beginRecord(partCount: number, { op, generation }: LastChange): Buffer {
  assert(partCount <= partCountMax);
  const out = recordMemory.take(recordHeaderBytes + partCount * extentBytes);
  out[0] = recordVersion;
  out[1] = 0;
  out.writeUInt16BE(partCount, 2);
  out.writeUInt32BE(generation, generationAt);
  writeUint64(out, op, opAt);
  return out;
}

export function recordOp(record: Buffer): number {
  return readUint64(record, opAt);
}

export function recordGeneration(record: Buffer): number {
  return record.readUInt32BE(generationAt);
}

export function encodeGrain(grain: Grain): Buffer {
  const { extents, moved = [] } = grain;
  const out = beginRecord(moved.length + extents.length, grain);
  let at = recordHeaderBytes;
  for (const chunk of moved) at = writeMoved(out, chunk, at);
  for (const extent of extents) at = writeExtent(out, extent, at);
  assert(at === out.length);
  return out;
}

/** Returns null if the record is malformed. The extents' keys are slices of `bytes`. */
export function decodeGrain(bytes: Buffer): Grain | null {
  if (bytes.length < recordHeaderBytes || bytes[0] !== recordVersion || bytes[1] !== 0) return null;
  const count = bytes.readUInt16BE(2);
  const op = recordOp(bytes);
  const generation = recordGeneration(bytes);
  if (!Number.isSafeInteger(op)) return null;
  if (bytes.length !== recordHeaderBytes + count * extentBytes) return null;
  let at = recordHeaderBytes;
  while (at < bytes.length && bytes[at + 5] === formMoved) at += extentBytes;
  const movedCount = (at - recordHeaderBytes) / extentBytes;
  if (movedCount > movedMax || count - movedCount > sectorsPerGrain) return null;
  const extents = readExtents(bytes, at, count - movedCount);
  if (extents === null || movedCount === 0) return extents && { op, generation, extents };
  const moved = readMoved(bytes, movedCount);
  return moved && { op, generation, extents, moved };
}

function writeMoved(out: Buffer, { key, owner, holders }: MovedChunk, at: number): number {
  assert(!isZeroKey(key));
  out.fill(0, at, at + 8);
  out[at + 5] = formMoved;
  writeUint64(out, owner, writeHolders(out, holders, at + 8));
  assert(key.copy(out, at + keyAt) === keyBytes);
  return at + extentBytes;
}

/** Decodes the `count` chunk relocations at the start of a record. Null if they are malformed. */
function readMoved(bytes: Buffer, count: number): MovedChunk[] | null {
  const moved: MovedChunk[] = [];
  for (let at = recordHeaderBytes; moved.length < count; at += extentBytes) {
    const holders = readHolders(bytes, at + 8);
    const key = bytes.subarray(at + keyAt, at + extentBytes);
    const isElseZero = bytes.readUIntBE(at, 5) === 0 && bytes.readUInt16BE(at + 6) === 0;
    const owner = readOwner(bytes, at + ownerAt);
    if (holders === null || owner === null || isZeroKey(key) || !isElseZero) return null;
    moved.push({ key, owner, holders });
  }
  return moved;
}

export function writeExtent(out: Buffer, extent: Extent, at: number): number {
  const { holders, dataFragments } = extent;
  const isNamed = hasChunk(extent);
  assert(isNamed ? isChunkExtent(extent) : isEmptyExtent(extent), "an extent is malformed");
  out[at] = extent.firstSector;
  out[at + 1] = extent.sectorCount;
  out[at + 2] = extent.chunkSector;
  out[at + 3] = extent.chunkSectors;
  out[at + 4] = codecOf(extent);
  const form =
    dataFragments === undefined ? formChunk : formCoded + codedForms.indexOf(dataFragments);
  out[at + 5] = isNamed ? form : isZeros(extent) ? formZeros : formNothing;
  out.writeUInt16BE(extent.keyDomain ?? 0, at + 6);
  writeUint64(out, extent.owner, writeHolders(out, holders, at + 8));
  assert(extent.key.copy(out, at + keyAt) === keyBytes);
  return at + extentBytes;
}

/** Decodes `count` extents at `at`. Null if they are malformed, out of order or overlapping. */
export function readExtents(bytes: Buffer, at: number, count: number): Extent[] | null {
  const extents: Extent[] = [];
  let sector = 0;
  for (let index = 0; index < count; index += 1) {
    const extent = readExtent(bytes, at + index * extentBytes);
    if (extent === null || extent.firstSector < sector) return null;
    sector = extent.firstSector + extent.sectorCount;
    extents.push(extent);
  }
  return extents;
}

function readExtent(bytes: Buffer, at: number): Extent | null {
  const form = bytes[at + 5]!;
  const codec = bytes[at + 4]!;
  if (codec > 0 && codec < codecZstd) return null;
  if (form === formMoved || form >= formCoded + codedForms.length) return null;
  const isCoded = form >= formCoded;
  const holders = readHolders(bytes, at + 8, isCoded);
  const owner = readOwner(bytes, at + ownerAt);
  if (holders === null || owner === null) return null;
  const key = bytes.subarray(at + keyAt, at + extentBytes);
  const extent = {
    firstSector: bytes[at]!,
    sectorCount: bytes[at + 1]!,
    chunkSector: bytes[at + 2]!,
    chunkSectors: bytes[at + 3]!,
    key,
    owner,
    holders,
  };
  const keyDomain = bytes.readUInt16BE(at + 6);
  if (form === formChunk || isCoded) {
    const stored = withForm(extent, formOf(isCoded ? codedForms[form - formCoded]! : 0, codec));
    return isChunkExtent(stored) ? withKeyDomain(stored, keyDomain) : null;
  }
  if (keyDomain !== 0 || codec !== 0 || !isEmptyExtent(extent)) return null;
  return { ...extent, key: form === formZeros ? zeroKey : nothingKey };
}

/** Adds `keyDomain` only if it is set, which keeps most objects smaller. */
export function withKeyDomain<T extends object>(
  of: T,
  keyDomain: number | undefined,
): T & { readonly keyDomain?: number | undefined } {
  return keyDomain ? { ...of, keyDomain } : of;
}

/** Adds only those fields of a `ChunkForm` that are set. */
export function withForm<T extends object>(of: T, form: ChunkForm): T & ChunkForm {
  const { dataFragments, compressedSectors } = form;
  const coded = dataFragments ? { ...of, dataFragments } : of;
  return compressedSectors === undefined ? coded : { ...coded, compressedSectors };
}

export function codecOf({ compressedSectors }: ChunkForm): number {
  return compressedSectors === undefined ? 0 : codecZstd + compressedSectors;
}

/** Decodes a k, which is 0 for copies, and a codec. */
export function formOf(dataFragments: number, codec: number): ChunkForm {
  return { dataFragments, compressedSectors: codec === 0 ? undefined : codec - codecZstd };
}

function isEmptyExtent(extent: Extent): boolean {
  return (
    isRange(extent.firstSector, extent.sectorCount) &&
    extent.chunkSector === 0 &&
    extent.chunkSectors === extent.sectorCount &&
    extent.holders.length === 0 &&
    extent.owner === noOwner &&
    extent.keyDomain === undefined &&
    isAsWritten(extent) &&
    isZeroKey(extent.key)
  );
}

function isZeroKey(key: Buffer): boolean {
  return key === zeroKey || (key[0] === 0 && key.equals(zeroKey));
}

/** Encodes the bricks that hold a chunk as 8 slots of 2 bytes. Unused slots are 0. */
export function writeHolders(out: Buffer, holders: readonly BrickNumber[], at: number): number {
  assert(holders.length <= holdersMax);
  for (let index = 0; index < holdersMax; index += 1) {
    const holder = holders[index] ?? 0;
    out[at + index * 2] = holder >>> 8;
    out[at + index * 2 + 1] = holder & 0xff;
  }
  return at + holdersMax * 2;
}

/** Decodes the bricks that hold a chunk. Null if one follows an empty slot, unless `isCoded`. */
export function readHolders(bytes: Buffer, at: number, isCoded = false): BrickNumber[] | null {
  const holders: BrickNumber[] = [];
  for (let index = 0; index < holdersMax; index += 1) {
    const holder = (bytes[at + index * 2]! << 8) | bytes[at + index * 2 + 1]!;
    if (holder === 0) continue;
    if (holders.length !== index && !isCoded) return null;
    while (holders.length < index) holders.push(0);
    holders.push(holder);
  }
  return holders;
}
