import type { LogBoundary } from "../log/log.ts";
import type { Segment } from "../log/segment.ts";
import type { SegmentTable } from "../log/segment-table.ts";
import type { KvChange } from "../platform/platform.ts";
import { encodeSegmentRow, segmentKvKey } from "./index/store-keys.ts";

/** A segment's encoded state (its row in the index), which a checkpoint is writing. */
export interface WrittenRow {
  readonly segment: Segment;
  readonly value: Buffer;
}

/**
 * Encodes the state of each changed segment for a checkpoint that covers the log up to `boundary`.
 * The commit in flight comes after that, and is excluded.
 */
export function changedRows(segments: SegmentTable, boundary: LogBoundary): WrittenRow[] {
  const rows: WrittenRow[] = [];
  for (const segment of segments.byNumber.values()) {
    if (!segment.dirty || segment.state === "free" || segment.state === "ready") continue;
    const isLast = segment.number === boundary.segment;
    // Skip segments that were begun after `boundary`: the log replay finds them.
    if (segment.lastPosition >= boundary.position && !isLast) continue;
    const row: Segment = isLast
      ? {
          ...segment,
          state: "current",
          writtenBytes: boundary.offsetBytes,
          lastPosition: boundary.position - 1,
        }
      : segment;
    rows.push({ segment, value: encodeSegmentRow(row) });
  }
  return rows;
}

export function rowChange({ segment, value }: WrittenRow): KvChange {
  return { key: segmentKvKey(segment.number), value };
}

/** Call once the rows are durable. Marks the segments that have not changed since as clean. */
export function markRowsWritten(rows: readonly WrittenRow[]): void {
  for (const { segment, value } of rows) {
    if (encodeSegmentRow(segment).equals(value)) segment.dirty = false;
  }
}
