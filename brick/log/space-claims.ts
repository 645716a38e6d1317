import { MiB } from "../sizes.ts";
import type { Segment } from "./segment.ts";
import type { SegmentTable } from "./segment-table.ts";

/**
 * A full log must still accept the records that free space. So each record has a claim, which says
 * how much of the last free space it may use.
 *
 * - `ordinary` records, such as chunks, leave two segments of the brick's capacity free.
 * - `cleaning` records are the segment cleaner's copies, and the short records that name slots.
 * - `reserve` records are map entries, which trim and delete.
 * - `control` records are small ones without which a shard could not get a new primary.
 *
 * Only ordinary records are refused at the capacity limit. The others normally fit into the two
 * segments, and take another if they do not; the cleaner soon frees it. A full file system has no
 * further segment, so there each claim leaves some space for the next one in this list.
 */
export type Claim = "ordinary" | "cleaning" | "reserve" | "control";

/** A log with at least this many segments keeps two in reserve. A smaller log keeps one. */
const twoKeptSegmentsMin = 16;
/**
 * On a full disk, this much preallocated space is kept for address map entries. It absorbs a second
 * or two of full load, until all bricks know that this one is full, and lasts long after that.
 */
const reserveBytesMax = 32 * MiB;
const reserveSegmentShare = 1 / 2;
/** The part of the reserved space kept for control records: enough for a few shard failovers. */
const controlBytesMax = 1 * MiB;
const controlSegmentShare = 1 / 8;

/** The state that decides whether a record finds space. */
export interface LogSpace {
  readonly table: SegmentTable;
  /** True if the file system is full, so that only preallocated space can be used. */
  readonly isDiskFull: boolean;
  /** True if even that is not certain. What little there is goes to trims and failovers. */
  readonly isRefusing: boolean;
  /** The offset up to which a segment may be written now. */
  writableBytes(segment: Segment): number;
}

/** Where a batch fits: in the current or next segment, after more preallocation, or nowhere. */
export type BatchTarget = "current" | "next" | "later" | "never";

/** Where a batch of `bytes` (whole pages) can go. */
export function findBatchTarget(space: LogSpace, bytes: number, claim: Claim): BatchTarget {
  const { table, isDiskFull } = space;
  if (!mayTake(space, bytes, claim)) return "never";
  const { preparedBytes, writtenBytes } = table.current;
  if (writtenBytes + bytes <= space.writableBytes(table.current)) return "current";
  const endBytes = isDiskFull ? preparedBytes : table.segmentBytes;
  // The batch fits into the current segment once more of it is prepared.
  if (writtenBytes + bytes <= endBytes) return "later";
  if (!mayTake(space, endBytes - writtenBytes + bytes, claim)) return "never";
  const [next] = table.ready;
  if (next === undefined || next.preparedBytes < bytes) return isDiskFull ? "never" : "later";
  return space.writableBytes(next) < bytes ? "later" : "next";
}

/** Whether `bytes` can be written to the current segment as it is. */
export function fitsCurrent(space: LogSpace, bytes: number, claim: Claim): boolean {
  const { current } = space.table;
  return (
    current.writtenBytes + bytes <= space.writableBytes(current) && mayTake(space, bytes, claim)
  );
}

/** Bytes that the log can take before a segment must be recycled. Negative beyond the capacity. */
export function unwrittenBytes({ table, isDiskFull }: LogSpace): number {
  const inCapacity = table.countMax * table.segmentBytes - table.usedBytes();
  if (!isDiskFull) return inCapacity;
  return Math.min(inCapacity, table.preparedAheadBytes() + table.preparedFreeBytes);
}

/** The bytes still available to records of this priority class (`claim`). */
export function claimableBytes(space: LogSpace, claim: Claim): number {
  const { table, isDiskFull, isRefusing } = space;
  if (isRefusing && (claim === "ordinary" || claim === "cleaning")) return -2 * table.segmentBytes;
  if (claim === "ordinary") {
    const keptCount = table.countMax < twoKeptSegmentsMin ? 1 : 2;
    return unwrittenBytes(space) - keptCount * table.segmentBytes;
  }
  if (!isDiskFull) return Number.POSITIVE_INFINITY;
  const preparedBytes = table.preparedAheadBytes() + table.preparedFreeBytes;
  if (claim === "control") return preparedBytes;
  return preparedBytes - (claim === "reserve" ? controlBytes(table) : reserveBytes(table));
}

function mayTake(space: LogSpace, bytes: number, claim: Claim): boolean {
  return bytes <= claimableBytes(space, claim);
}

function reserveBytes({ segmentBytes }: SegmentTable): number {
  return Math.min(reserveBytesMax, segmentBytes * reserveSegmentShare);
}

export function controlBytes({ segmentBytes }: SegmentTable): number {
  return Math.min(controlBytesMax, segmentBytes * controlSegmentShare);
}
