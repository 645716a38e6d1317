import type { BrickNumber } from "../sizes.ts";
import {
  type BrickRecord,
  type ClusterState,
  isReachable,
  type SpacePressure,
} from "./cluster-state.ts";

/**
 * A brick cannot see which of its chunks are garbage: only the address map knows, on other bricks.
 * So each brick reports the garbage that its shards have made, and all estimate their own part from
 * the sum (docs/space.md).
 */

export type GarbageBytes = Pick<SpacePressure, "storedBytes" | "releasedBytes" | "hiddenBytes">;

/** Cached by the immutable `bricks` of a state, because a brick asks for each chunk it stores. */
const sums = new WeakMap<ClusterState["bricks"], GarbageBytes>();

/** What counts for a brick that has not reported. */
export const noPressure: SpacePressure = {
  reserveBytes: 0,
  storedBytes: 0,
  releasedBytes: 0,
  hiddenBytes: 0,
  lastSweptBytes: 0,
  short: false,
  throttled: false,
  reclaiming: false,
  outOfSpace: false,
};

/**
 * The shares of all stored bytes that are released and hidden; together at most 1. `own` replaces
 * the report of brick `self`, which the state has only with some delay.
 */
export function garbageShares(
  { bricks }: ClusterState,
  self: BrickNumber = 0,
  own: GarbageBytes = noPressure,
): { released: number; hidden: number } {
  let sum = sums.get(bricks);
  if (sum === undefined) {
    sum = Object.values(bricks).map(reportOf).reduce(added, noPressure);
    sums.set(bricks, sum);
  }
  const reported = reportOf(bricks[self]);
  const storedBytes = Math.max(1, sum.storedBytes - reported.storedBytes + own.storedBytes);
  const releasedBytes = sum.releasedBytes - reported.releasedBytes + own.releasedBytes;
  const hiddenBytes = sum.hiddenBytes - reported.hiddenBytes + own.hiddenBytes;
  const released = Math.min(1, releasedBytes / storedBytes);
  return { released, hidden: Math.min(1 - released, hiddenBytes / storedBytes) };
}

function reportOf(brick: BrickRecord | undefined): GarbageBytes {
  return (isReachable(brick) && brick!.pressure) || noPressure;
}

function added(sum: GarbageBytes, report: GarbageBytes): GarbageBytes {
  return {
    storedBytes: sum.storedBytes + report.storedBytes,
    releasedBytes: sum.releasedBytes + report.releasedBytes,
    hiddenBytes: sum.hiddenBytes + report.hiddenBytes,
  };
}

/** What new data may still take on the brick. Garbage counts as free, since it makes way. */
export function freeBytesOf({ full, capacityBytes, usedBytes, pressure }: BrickRecord): number {
  return full ? 0 : Math.max(0, capacityBytes - (pressure?.reserveBytes ?? 0) - usedBytes);
}

/** While a brick is short of space, its garbage counts for this much in placing writes. */
const garbageWeight = 1 / 16;

/**
 * The free bytes by which writes are placed. The garbage of a brick that is short of space hardly
 * counts: writes to it would wait for garbage collection, and slow every host.
 */
export function writableBytesOf(brick: BrickRecord): number {
  const { short, reserveBytes, storedBytes } = brick.pressure ?? noPressure;
  const freeBytes = freeBytesOf(brick);
  if (!short) return freeBytes;
  const unusedBytes = Math.min(freeBytes, brick.capacityBytes - reserveBytes - storedBytes);
  return Math.ceil(Math.max(unusedBytes, garbageWeight * freeBytes));
}

/** Garbage waits for two or three sweeps, which differ in what they find. */
const sweepsAheadMax = 6;

/**
 * The share of the brick's capacity that is neither reserved nor held by chunks that the map names.
 * `releasedShare` is that of `garbageShares`. Negative if hidden bytes reach into the reserve.
 */
export function unnamedShareOf(brick: BrickRecord, releasedShare: number): number {
  const { reserveBytes, storedBytes, throttled, lastSweptBytes } = brick.pressure ?? noPressure;
  // A released chunk may still be named elsewhere. So while hosts wait, released bytes count only
  // as far as sweeps really free some. Otherwise no split would begin.
  const provenBytes = throttled ? sweepsAheadMax * lastSweptBytes : storedBytes;
  const namedBytes = storedBytes - Math.min(releasedShare * storedBytes, provenBytes);
  return 1 - (reserveBytes + namedBytes) / Math.max(1, brick.capacityBytes);
}
