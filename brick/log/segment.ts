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
  /**
   * Preallocated bytes; only these may be written. Unknown if the segment was closed at startup.
   */
  preparedBytes: number;
  /** Bytes taken by batches, including the commit in progress. */
  writtenBytes: number;
  /** Bytes of durable batches. */
  flushedBytes: number;
  /** Log position of the last batch; 0 before the first. */
  lastPosition: number;
  /** Bytes of indexed chunks and of their record headers. */
  liveBytes: number;
  /** The file must be emptied before use. */
  wipe: boolean;
  /** The row in the key-value store is outdated. */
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

/** Starts a new epoch, discarding the contents. It must be durable before the next write. */
export function startNewEpoch(segment: Segment): void {
  segment.epoch += 1;
  segment.lastPosition = 0;
  segment.writtenBytes = 0;
  segment.flushedBytes = 0;
}
