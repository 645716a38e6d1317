/**
 *     (new) ──zeros──▶ ready ──switch──▶ current ──switch──▶ closed ──recycle──▶ free
 *                        ▲                                                        │
 *                        └──────────────────────── taken again ───────────────────┘
 */
export type SegmentState = "free" | "ready" | "current" | "closed";

export interface Segment {
  readonly number: number;
  /** Increments when the file is recycled, which invalidates all pointers to the old contents. */
  epoch: number;
  state: SegmentState;
  /** The preallocated length; only this much may be written. Unknown if closed before this boot. */
  preparedBytes: number;
  /** Bytes taken by batches, including the commit in progress. */
  writtenBytes: number;
  /** Bytes of durable batches. */
  flushedBytes: number;
  /** Log position of the last batch; 0 before the first. */
  lastPosition: number;
  /** The bytes of the chunks that the index still points to, including their record headers. */
  liveBytes: number;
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
    lastPosition: 0,
    liveBytes: 0,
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
}
