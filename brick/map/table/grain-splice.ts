import { assert } from "../../assert.ts";
import {
  beginRecord,
  type Extent,
  extentBytes,
  isChunkExtent,
  type LastChange,
  recordGeneration,
  recordHeaderBytes,
  recordOp,
  writeExtent,
} from "./grain.ts";

/**
 * Writes applied to grain records in their stored form (grain.ts). Most writes are small and meet a
 * grain with many extents; decoding these into objects would cost more than the rest of the write.
 * The records must be well formed.
 */

export function mappedInRecord(record: Buffer | undefined): number {
  let sectors = 0;
  if (record === undefined) return sectors;
  for (let at = recordHeaderBytes; at < record.length; at += extentBytes) {
    if (hasChunkAt(record, at)) sectors += record[at + 1]!;
  }
  return sectors;
}

/** The sectors of the record's chunks that it does not name. Each chunk counts once. */
export function hiddenInRecord(record: Buffer | undefined): number {
  let sectors = 0;
  if (record === undefined) return sectors;
  // Four bytes of a key tell the few chunks of a grain apart well enough for a count.
  const seen: number[] = [];
  for (let at = recordHeaderBytes; at < record.length; at += extentBytes) {
    const [sectorCount, chunkSectors] = [record[at + 1]!, record[at + 3]!];
    if (sectorCount === chunkSectors || !hasChunkAt(record, at)) continue;
    const chunk = record.readInt32BE(at + extentBytes - 4);
    sectors += (seen.includes(chunk) ? 0 : chunkSectors) - sectorCount;
    seen.push(chunk);
  }
  return Math.max(0, sectors);
}

/** Whether both records name the same chunks, at the same sectors and on the same bricks. */
export function haveSameExtents(one: Buffer, other: Buffer | undefined): boolean {
  if (one.length !== other?.length) return false;
  return one.compare(other, recordHeaderBytes, other.length, recordHeaderBytes) === 0;
}

/** The record with the extent put in. It shares no memory with the arguments. */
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
  // The record has the effect of older entries already; they must not cover newer ones.
  assert(op >= recordOp(record), "an entry older than the grain's record");
  let from = recordHeaderBytes;
  while (from < record.length && endAt(record, from) <= first) from += extentBytes;
  let to = from;
  while (to < record.length && record[to]! < end) to += extentBytes;
  // An extent that is cut at either end stays in part. Both parts may be of the same extent.
  const before = to > from && record[from]! < first;
  const behind = to > from && endAt(record, to - extentBytes) > end;
  const kept = (from - recordHeaderBytes + record.length - to) / extentBytes;
  const generation = Math.max(changedIn, recordGeneration(record));
  const partCount = kept + 1 + (before ? 1 : 0) + (behind ? 1 : 0);
  const made = beginRecord(partCount, { op, generation });
  let at = recordHeaderBytes;
  at += record.copy(made, at, recordHeaderBytes, from);
  if (before) at = copyPart(record, from, record[from]!, first, made, at);
  at = writeExtent(made, extent, at);
  if (behind) {
    const last = to - extentBytes;
    at = copyPart(record, last, end, endAt(record, last), made, at);
  }
  at += record.copy(made, at, to);
  assert(at === made.length);
  return made;
}

/** The same record under a newer op. */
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
  return record[at + 5] === 0;
}

/** Sectors [first, end) of the extent at `from`. */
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
