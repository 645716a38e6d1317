import { createHash } from "node:crypto";
import { noOwner } from "../../../chunk/owner.ts";
import { newSegment } from "../../../log/segment.ts";
import type { SegmentTable } from "../../../log/segment-table.ts";
import type { Kv } from "../../../platform/platform.ts";
import type { ChunkIndex } from "../chunk-index.ts";
import type { ChunkEntry } from "../store-keys.ts";

/** The key of an invented chunk. */
export const keyOf = (number: number) => createHash("sha256").update(String(number)).digest();

/** The location of an invented chunk; all are in segment 1. */
export const entryOf = (number: number): ChunkEntry => {
  return {
    segment: 1,
    epoch: 1,
    offsetBytes: 4096 * number,
    lengthBytes: 4096,
    damaged: false,
    owner: noOwner,
    gcEpoch: 0,
  };
};

export const segments = {
  byNumber: new Map([[1, newSegment(1)]]),
  addLive: () => {},
} as unknown as SegmentTable;

/** Makes the changes of the index durable. */
export function checkpoint(index: ChunkIndex, kv: Kv): void {
  kv.write([...index.collect()], { sync: true });
  index.collected();
}
