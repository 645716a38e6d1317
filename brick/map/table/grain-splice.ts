import { assert } from "../../assert.ts";
import { sectorBytes } from "../../sizes.ts";
import {
  beginRecord,
  type Extent,
  extentBytes,
  formCoded,
  hasStoredChunk,
  holdersMax,
  isChunkExtent,
  type LastChange,
  readExtents,
  recordGeneration,
  recordHeaderBytes,
  recordOp,
  writeExtent,
} from "./grain.ts";

/**
 * Applies writes directly to encoded grain records (grain.ts), which must be well formed. Most
 * writes are small and hit a grain with many extents; decoding those would cost more than the rest
 * of the write.
 */

/** An encoded extent begins with `firstSector`, `sectorCount` and `chunkSector`. */
const sectorFieldsBytes = 3;

export function mappedInRecord(record: Buffer | undefined): number {
  let sectors = 0;
  if (record === undefined) return sectors;
  for (let at = recordHeaderBytes; at < record.length; at += extentBytes) {
    if (hasChunkAt(record, at)) sectors += record[at + 1]!;
  }
  return sectors;
}

/** What compaction has to do, in bytes over all copies (docs/internals/space.md). */
export interface Debt {
  /** What is read from other chunks than the grain's main one, or the hidden bytes if more. */
  bytes: number;
  /** The parts of chunks that are no longer read. */
  hiddenBytes: number;
}

/** Estimates a grain's debt as if nothing but this record read its chunks. */
export function debtOfRecord(record: Buffer | undefined): Debt {
  // A chunk goes by the offset of its first extent.
  const chunks: number[] = [];
  const read: number[] = [];
  let [stored, mapped, most, copies] = [0, 0, 0, 0];
  for (let at = recordHeaderBytes; record !== undefined && at < record.length; at += extentBytes) {
    const holderCount = holderCountAt(record, at);
    if (holderCount === 0) continue;
    copies = Math.min(copies || holderCount, holderCount);
    const chunk = findChunk(record, record, at);
    let nth = chunks.indexOf(chunk);
    if (nth < 0) {
      nth = chunks.push(chunk) - 1;
      stored += record[at + 3]!;
    }
    mapped += record[at + 1]!;
    read[nth] = (read[nth] ?? 0) + record[at + 1]!;
    most = Math.max(most, read[nth]!);
  }
  const hiddenBytes = Math.max(0, stored - mapped) * sectorBytes * copies;
  return { bytes: Math.max(hiddenBytes, (mapped - most) * sectorBytes * copies), hiddenBytes };
}

/** The copies of an extent's chunk. Fragments count as two, and lost data as none. */
function holderCountAt(record: Buffer, at: number): number {
  if (record[at + 5]! >= formCoded) return 2;
  let count = 0;
  while (count < holdersMax && record.readUInt16BE(at + 8 + 2 * count) !== 0) count += 1;
  return count;
}

/**
 * One extent for each stored chunk of `old` that none of the `others` has with the same form, owner
 * and holders.
 */
export function removedChunks(old: Buffer, ...others: Buffer[]): Extent[] {
  const removed: Extent[] = [];
  for (let at = recordHeaderBytes; at < old.length; at += extentBytes) {
    if (!hasChunkAt(old, at) || others.some((other) => findChunk(other, old, at) >= 0)) continue;
    if (findChunk(old, old, at) === at) removed.push(...readExtents(old, at, 1)!);
  }
  return removed.filter(hasStoredChunk);
}

/** The offset of the first extent that differs only in its sectors from that of `source`, or -1. */
function findChunk(record: Buffer, source: Buffer, sourceAt: number): number {
  for (let at = recordHeaderBytes; at < record.length; at += extentBytes) {
    let byte = extentBytes - 1;
    while (byte >= sectorFieldsBytes && record[at + byte] === source[sourceAt + byte]) byte -= 1;
    if (byte < sectorFieldsBytes) return at;
  }
  return -1;
}

/** Returns a copy of the record with `extent` written over it. */
export function overwriteRecord(
  record: Buffer | undefined,
  { op, generation: changedIn }: LastChange,
  extent: Extent,
): Buffer {
  assert(isChunkExtent(extent), "the extent of a write is malformed");
  const first = extent.firstSector;
  const end = first + extent.sectorCount;
  if (record === undefined) {
    const made = beginRecord(1, { op, generation: changedIn });
    writeExtent(made, extent, recordHeaderBytes);
    return made;
  }
  // Entries must be applied in op order, or an old write would cover a newer one.
  assert(op >= recordOp(record), "an entry older than the grain's record");
  let from = recordHeaderBytes;
  while (from < record.length && endAt(record, from) <= first) from += extentBytes;
  let to = from;
  while (to < record.length && record[to]! < end) to += extentBytes;
  // The write may overlap an extent at each end, or split one in two. Keep the remainders.
  const before = to > from && record[from]! < first;
  const after = to > from && endAt(record, to - extentBytes) > end;
  const kept = (from - recordHeaderBytes + record.length - to) / extentBytes;
  const generation = Math.max(changedIn, recordGeneration(record));
  const partCount = kept + 1 + (before ? 1 : 0) + (after ? 1 : 0);
  const made = beginRecord(partCount, { op, generation });
  let at = recordHeaderBytes;
  at += record.copy(made, at, recordHeaderBytes, from);
  if (before) at = copyPart(record, from, record[from]!, first, made, at);
  at = writeExtent(made, extent, at);
  if (after) {
    const last = to - extentBytes;
    at = copyPart(record, last, end, endAt(record, last), made, at);
  }
  at += record.copy(made, at, to);
  assert(at === made.length);
  return made;
}

/** Returns a copy of the record with its op (log position of the last change) set to `op`. */
export function withOp(record: Buffer, op: number): Buffer {
  const partCount = (record.length - recordHeaderBytes) / extentBytes;
  const made = beginRecord(partCount, { op, generation: recordGeneration(record) });
  record.copy(made, recordHeaderBytes, recordHeaderBytes);
  return made;
}

function endAt(record: Buffer, at: number): number {
  return record[at]! + record[at + 1]!;
}

function hasChunkAt(record: Buffer, at: number): boolean {
  return record[at + 5] === 0 || record[at + 5]! >= formCoded;
}

/** Copies sectors [first, end) of the extent at offset `from` to offset `at` of `into`. */
function copyPart(
  record: Buffer,
  from: number,
  first: number,
  end: number,
  into: Buffer,
  at: number,
): number {
  record.copy(into, at, from, from + extentBytes);
  const cut = first - record[from]!;
  into[at] = first;
  into[at + 1] = end - first;
  if (!hasChunkAt(record, from)) into[at + 3] = end - first;
  else into[at + 2] = record[from + 2]! + cut;
  return at + extentBytes;
}
