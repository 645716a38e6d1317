import type { BrickNumber } from "../../sizes.ts";
import type { SpacePressure } from "../brick-reports.ts";
import { type BrickRecord, type ClusterState, isReachable } from "../cluster-state.ts";

/**
 * Many kinds of work take space, and each must stop before it takes what a more urgent kind needs
 * (docs/internals/space.md). So only this file interprets a brick's report of its space. Others ask
 * whether the brick `mayTake` data for their purpose, or what the `verdict` on a write is
 * (verdict.ts).
 */

/** `reclaiming`: the brick is full, but garbage collection may be about to free space. */
type Fill = "open" | "reclaiming" | "full";

/** `short`: the brick may begin to throttle chunks at any moment. */
type Pace = "free" | "short" | "throttled";

/** The share of each brick's capacity that background work leaves to hosts. */
export const hostsShare = 1 / 10;

/** The cluster state has a brick's used space in steps of this share of its capacity. */
export const usedStepShare = 1 / 64;

const purposes = {
  /** A host's new data. */
  new: (brick) => !brick.full,
  /** A small chunk inside a map entry, which the brick can neither throttle nor refuse. */
  inline: (brick) => !reportOf(brick).short && !isOutOfSpace(brick),
  /** Compaction of a shared chunk. Reports lag, so it needs a margin beyond the reserve. */
  unsharing: (brick) => !brick.full && slackBytesOf(brick) > reserveBytesOf(brick) / 8,
  /** Work that no host waits for, and that makes the brick's data take more space. */
  background: (brick) => slackShareOf(brick) >= hostsShare,
  /** Like `background`, but hidden bytes count as free: a rebuild must not wait for compaction. */
  repair: (brick) =>
    slackShareOf(brick) >= hostsShare ||
    freeBytesOf(brick) >= (hostsShare + usedStepShare) * brick.capacityBytes,
} satisfies Record<string, (brick: BrickRecord) => boolean>;

/** Whether the brick has space for this purpose. It may still be down, draining or a spare. */
export function mayTake(brick: BrickRecord | undefined, purpose: keyof typeof purposes): boolean {
  return brick === undefined || purposes[purpose](brick);
}

export function fillOf(brick: BrickRecord): Fill {
  if (!brick.full) return "open";
  return isReachable(brick) && reportOf(brick).reclaiming ? "reclaiming" : "full";
}

export function paceOf(brick: BrickRecord | undefined): Pace {
  const { short, throttled } = reportIfUp(brick);
  if (throttled) return "throttled";
  return short ? "short" : "free";
}

/** Whether the brick is full, and its file system has no space for map entries either. */
export function isOutOfSpace(brick: BrickRecord | undefined): boolean {
  return reportOf(brick).outOfSpace;
}

/** Whether the brick is up and still counting its garbage, so that it looks fuller than it is. */
export function isCounting(brick: BrickRecord): boolean {
  return reportIfUp(brick).counting === true;
}

/** Whether the brick is up, and drops a released chunk without waiting for a sweep. */
export function obeysReleases(brick: BrickRecord | undefined): boolean {
  return isReachable(brick) && reportOf(brick).ignoresReleases !== true;
}

export function hasReported({ pressure }: BrickRecord): boolean {
  return pressure !== undefined;
}

export function reserveBytesOf(brick: BrickRecord): number {
  return reportOf(brick).reserveBytes;
}

/** The brick's chunks and garbage, and the debt of the shards that it leads. */
export function garbageOf(brick: BrickRecord): GarbageBytes & { readonly debtBytes: number } {
  const { storedBytes, deadBytes, hiddenBytes, debtBytes = 0 } = reportOf(brick);
  return { storedBytes, deadBytes, hiddenBytes, debtBytes };
}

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
 *
 * A brick cannot tell which parts of its chunks are overwritten: only the address map knows, and
 * that is on other bricks. So each primary reports the hidden bytes of its shards, and each brick
 * estimates its own part from the cluster's total.
 */
export function hiddenShareOf(
  { bricks }: ClusterState,
  self: BrickNumber = 0,
  own: GarbageBytes = noPressure,
): number {
  let sum = sums.get(bricks);
  if (sum === undefined) {
    sum = Object.values(bricks).map(reportIfUp).reduce(added, noPressure);
    sums.set(bricks, sum);
  }
  const reported = reportIfUp(bricks[self]);
  const storedBytes = Math.max(1, sum.storedBytes - reported.storedBytes + own.storedBytes);
  const deadBytes = sum.deadBytes - reported.deadBytes + own.deadBytes;
  const hiddenBytes = sum.hiddenBytes - reported.hiddenBytes + own.hiddenBytes;
  return Math.max(0, Math.min(storedBytes - deadBytes, hiddenBytes)) / storedBytes;
}

function reportOf(brick: BrickRecord | undefined): SpacePressure {
  return brick?.pressure ?? noPressure;
}

function reportIfUp(brick: BrickRecord | undefined): SpacePressure {
  return isReachable(brick) ? reportOf(brick) : noPressure;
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
  const { short, reserveBytes, storedBytes } = reportOf(brick);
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

/** The slack as a share of the capacity. It is 1 for a brick that is down, as nothing is known. */
export function slackShareOf(brick: BrickRecord): number {
  const { capacityBytes } = brick;
  return isReachable(brick) && capacityBytes > 0 ? slackBytesOf(brick) / capacityBytes : 1;
}

/** Cached by the state's immutable `bricks` table, because every stored chunk needs it. */
const tightTables = new WeakMap<ClusterState["bricks"], boolean>();

/** Whether some brick that is up has only the space left that is kept for hosts. */
export function isAnyBrickTight({ bricks }: ClusterState): boolean {
  let isTight = tightTables.get(bricks);
  if (isTight === undefined) {
    isTight = Object.values(bricks).some((brick) => !mayTake(brick, "background"));
    tightTables.set(bricks, isTight);
  }
  return isTight;
}
