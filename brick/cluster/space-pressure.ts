import type { BrickNumber } from "../sizes.ts";
import type { SpacePressure } from "./brick-reports.ts";
import { type BrickRecord, type ClusterState, isReachable } from "./cluster-state.ts";

/**
 * A brick cannot tell which parts of its chunks are overwritten: only the address map knows, and
 * that is on other bricks. So each primary reports the hidden bytes of its shards, and each brick
 * estimates its own part from the cluster's total (docs/internals/space.md).
 */

export type GarbageBytes = Pick<SpacePressure, "storedBytes" | "deadBytes" | "hiddenBytes">;

/** Cached by the state's immutable `bricks` table, because every stored chunk needs it. */
const sums = new WeakMap<ClusterState["bricks"], GarbageBytes>();

/** The values assumed for a brick that has not reported yet. */
export const noPressure: SpacePressure = {
  reserveBytes: 0,
  storedBytes: 0,
  deadBytes: 0,
  hiddenBytes: 0,
  lastSweptBytes: 0,
  short: false,
  throttled: false,
  reclaiming: false,
  outOfSpace: false,
};

/**
 * The fraction of the cluster's stored bytes that lies in overwritten parts of live chunks. `own`
 * holds current values for brick `self`, whose report in the cluster state lags.
 */
export function hiddenShareOf(
  { bricks }: ClusterState,
  self: BrickNumber = 0,
  own: GarbageBytes = noPressure,
): number {
  let sum = sums.get(bricks);
  if (sum === undefined) {
    sum = Object.values(bricks).map(reportOf).reduce(added, noPressure);
    sums.set(bricks, sum);
  }
  const reported = reportOf(bricks[self]);
  const storedBytes = Math.max(1, sum.storedBytes - reported.storedBytes + own.storedBytes);
  const deadBytes = sum.deadBytes - reported.deadBytes + own.deadBytes;
  const hiddenBytes = sum.hiddenBytes - reported.hiddenBytes + own.hiddenBytes;
  return Math.max(0, Math.min(storedBytes - deadBytes, hiddenBytes)) / storedBytes;
}

function reportOf(brick: BrickRecord | undefined): GarbageBytes {
  return (isReachable(brick) && brick!.pressure) || noPressure;
}

function added(sum: GarbageBytes, report: GarbageBytes): GarbageBytes {
  return {
    storedBytes: sum.storedBytes + report.storedBytes,
    deadBytes: sum.deadBytes + report.deadBytes,
    hiddenBytes: sum.hiddenBytes + report.hiddenBytes,
  };
}

/** The brick's space for new data. Garbage counts as free, because it will be collected. */
export function freeBytesOf({ full, capacityBytes, usedBytes, pressure }: BrickRecord): number {
  return full ? 0 : Math.max(0, capacityBytes - (pressure?.reserveBytes ?? 0) - usedBytes);
}

/** How much more of the file system `id` the running bricks other than `self` may come to take. */
export function wantedByOthers({ bricks }: ClusterState, self: BrickNumber, id: string): number {
  return Object.values(bricks)
    .filter((brick) => brick.number !== self && isReachable(brick))
    .map(({ pressure }) => pressure?.fileSystem)
    .reduce((sum, fileSystem) => sum + (fileSystem?.id === id ? fileSystem.wantedBytes : 0), 0);
}

/** When placing writes, the garbage of a brick that is short of space counts with this weight. */
const garbageWeight = 1 / 16;

/**
 * The free bytes used to weight write placement. Garbage on a brick that is short of space hardly
 * counts: writes to that brick would wait for garbage collection, and slow every host.
 */
export function writableBytesOf(brick: BrickRecord): number {
  const { short, reserveBytes, storedBytes } = brick.pressure ?? noPressure;
  const freeBytes = freeBytesOf(brick);
  if (!short) return freeBytes;
  const unusedBytes = Math.min(freeBytes, brick.capacityBytes - reserveBytes - storedBytes);
  return Math.ceil(Math.max(unusedBytes, garbageWeight * freeBytes));
}

/**
 * Caps a brick's estimated garbage at this multiple of what its last GC sweep freed. The margin is
 * needed because yields vary, and garbage survives two or three sweeps.
 */
const sweepsAheadMax = 6;

/**
 * The bytes that would be free after GC, excluding the reserve: the brick's "slack". Negative if
 * partly overwritten chunks fill part of the reserve.
 */
export function slackBytesOf({ capacityBytes, pressure = noPressure }: BrickRecord): number {
  const { reserveBytes, storedBytes, deadBytes, throttled, lastSweptBytes } = pressure;
  // The estimate may be too high, since deduplicated chunks may still be in use. While writes are
  // throttled, trust only what GC really frees, or compaction would never reclaim space.
  const provenBytes = throttled ? sweepsAheadMax * lastSweptBytes : storedBytes;
  return capacityBytes - reserveBytes - storedBytes + Math.min(deadBytes, provenBytes);
}
