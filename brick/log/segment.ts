/**
 *     (new) ──zeros──▶ ready ──switch──▶ current ──switch──▶ closed ──recycle──▶ free
 *                        ▲                                                        │
 *                        └──────────────────────── taken again ───────────────────┘
 *
 * A ready segment may hold slots instead. It is closed once all of them are free.
 */
export type SegmentState = "free" | "ready" | "current" | "closed" | "slots";

export interface Segment {
  readonly number: number;
  /** Increments when the file is recycled, which invalidates all pointers to the old contents. */
  epoch: number;
  state: SegmentState;
  /** The preallocated length; only this much may be written. Unknown if closed before this boot. */
  preparedBytes: number;
  /** Bytes taken by batches, including the commit in progress. */
  writtenBytes: number;
  /** Bytes of durable batches, or of all slots. */
  flushedBytes: number;
  /** Where the file ends, if it was found deleted or cut short (lost-files.ts). Else infinite. */
  lostFromBytes: number;
  /** Log position of the last batch; 0 before the first. */
  lastPosition: number;
  /** The bytes of the chunks that the index still points to, including their record headers. */
  liveBytes: number;
  /** One bit for each slot that the index points to. Null in a segment of the log. */
  namedSlots: Buffer | null;
  /** The file must be emptied before use. */
  wipe: boolean;
  /** True if the segment's metadata in the key-value store is out of date. */
  dirty: boolean;
}

export function newSegment(number: number): Segment {
  return {
    number,
    epoch: 1,
    state: "ready",
    preparedBytes: 0,
    writtenBytes: 0,
    flushedBytes: 0,
    lostFromBytes: Number.POSITIVE_INFINITY,
    lastPosition: 0,
    liveBytes: 0,
    namedSlots: null,
    wipe: false,
    dirty: false,
  };
}

/** Discards the contents by advancing the epoch, which must be durable before the next write. */
export function startNewEpoch(segment: Segment): void {
  segment.epoch += 1;
  segment.lastPosition = 0;
  segment.writtenBytes = 0;
  segment.flushedBytes = 0;
  segment.lostFromBytes = Number.POSITIVE_INFINITY;
}
