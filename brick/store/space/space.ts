import { chunkBytesMax } from "../../chunk/key.ts";
import { batchAlignBytes } from "../../log/batch-format.ts";
import { segmentBytesDefault, segmentBytesMax } from "../../log/segments.ts";
import { MiB } from "../../sizes.ts";

/**
 * A brick never overwrites in place, so it needs free space to get free space back. Its capacity
 * therefore has a reserve, in four equal steps (docs/internals/space.md):
 *
 *     0                          newBytes    hostBytes   upkeepBytes               capacity
 *     ├── data that can be read ────┼───────────┼───────────┼───────────┴───────────┤
 *                                    overwrites  compaction  the segment cleaner and
 *                                                and repair  the address map
 */

/** The space of one brick as operators see it: capacity = used + free + reserve. */
export interface StoreSpace {
  capacityBytes: number;
  /** Live chunks with their headers. An estimate while there is garbage. */
  usedBytes: number;
  /** Space available for new data. Garbage counts as free, since it can be reclaimed. */
  freeBytes: number;
  reserveBytes: number;
  /** The part of the log that holds no live data: garbage, old map entries and padding. */
  reclaimableBytes: number;
  /** The reclaimable bytes that lie inside chunks whose other parts are still live. */
  hiddenBytes: number;
  /** Indexed chunks, each counted once. Some may be garbage that has not been swept yet. */
  chunkCount: number;
  chunkBytes: number;
  /** The chunks' record headers. */
  overheadBytes: number;
  /** The brick takes no new data. */
  full: boolean;
}

/** How many bytes of chunks, with their headers, a log may hold. */
export interface SpaceLimits {
  /** The size of one step. The brick's space reserve consists of four equal steps. */
  readonly stepBytes: number;
  /** With this much live data, the brick is full. */
  readonly newBytes: number;
  /** Host writes wait once this much is stored, garbage included. */
  readonly hostBytes: number;
  /** Background writes, such as repair, wait once this much is stored. */
  readonly upkeepBytes: number;
}

/** A quarter of the reserve (a step) is 1 % of the log. Two steps must hold two free segments. */
const stepShare = 1 / 100;
const stepSegmentsMin = 1.5;
/** Bounds the reserve of a log with very few segments. */
const stepShareMax = 1 / 16;

export function limitsOf(logBytes: number, segmentBytes: number): SpaceLimits {
  const wantedBytes = Math.max(stepShare * logBytes, stepSegmentsMin * segmentBytes);
  const stepBytes = Math.floor(Math.min(stepShareMax * logBytes, wantedBytes));
  const packedBytes = Math.floor((logBytes * packedBytesOf(segmentBytes)) / segmentBytes);
  return {
    stepBytes,
    newBytes: packedBytes - 4 * stepBytes,
    hostBytes: packedBytes - 3 * stepBytes,
    upkeepBytes: packedBytes - 2 * stepBytes,
  };
}

/** A segment's guaranteed capacity. Its end stays empty if the next chunk does not fit. */
export function packedBytesOf(segmentBytes: number): number {
  return segmentBytes - Math.min(segmentBytes / 8, chunkBytesMax + batchAlignBytes);
}

/** Above 2 TiB, segments grow instead of their number, so that all their files can stay open. */
const segmentCountMax = 32_768;

/** Small bricks get small segments, because the reserve is several of them. */
export function segmentBytesFor(capacityBytes: number): number {
  let segmentBytes = segmentBytesDefault;
  while (segmentBytes > 2 * MiB && capacityBytes < 128 * segmentBytes) segmentBytes /= 2;
  while (segmentBytes < segmentBytesMax && capacityBytes > segmentCountMax * segmentBytes) {
    segmentBytes *= 2;
  }
  return segmentBytes;
}
