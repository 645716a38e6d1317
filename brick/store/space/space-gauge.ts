import { chunkBytesMax, type PutPurpose } from "../../chunk/key.ts";
import { recordHeaderBytes } from "../../log/batch-format.ts";
import type { Segments } from "../../log/segments.ts";
import type { Clock } from "../../platform/platform.ts";
import { GiB } from "../../sizes.ts";
import type { ChunkIndex } from "../index/chunk-index.ts";
import { type GarbageCounters, type GarbageEstimate, GarbageLedger } from "./garbage-ledger.ts";
import type { IndexSpace } from "./index-space.ts";
import { limitsOf, type SpaceLimits, type StoreSpace } from "./space.ts";
import { UsableCapacity } from "./usable-capacity.ts";

/**
 * Hosts can create garbage faster than a brick reclaims it. The brick must then throttle them, and
 * refuse data only when the live data does not fit (docs/internals/space.md). This gauge tells the
 * two cases apart and computes the permitted write rate.
 *
 * Space is reclaimed in two stages, each with its own rate limit. A sweep drops garbage from the
 * index once per round of garbage collection. The segment cleaner continuously frees the segments
 * that held it. Both limits are proportional to the remaining space, so writers slow down gradually
 * and never exhaust it.
 */

/** Writes are throttled so that free space lasts this many GC rounds, the time to sweep garbage. */
const roundsToLast = 2;
/** Writes are throttled so that free log space lasts this long, while segments are cleaned. */
const cleaningMs = 1000;
/** Space is low below this many free segments: the brick could fill before others learn of it. */
const shortSegments = 8;
/**
 * A brick that touches the cleaner's band is short of space, and its small writes then take two
 * flushes. So the cleaner keeps so many segments away from the band, unless the brick is tiny.
 */
const goalSegments = 5;
const goalShareMax = 1 / 25;
/** A brick still reports low space for this long after it has recovered. */
const shortForMs = 10_000;
/** The cleaner catches up within moments, unlike a sweep. */
const shortOfLogForMs = 1000;
/** To avoid flapping, a full brick stays full until this share of a reserve step is free. */
const spaceAgainSteps = 1 / 4;
const spaceAgainBytesMax = 1 * GiB;
/** While this share of the capacity is unwritten, keeping data in order matters more than space. */
const roomyShare = 1 / 4;
/** Where the file system limits the capacity, this share of it stays free for preallocation. */
const preallocatedShare = 1 / 8;

interface GaugeDeps {
  readonly clock: Clock;
  readonly capacityBytes: number;
  readonly segments: Segments;
  readonly index: ChunkIndex;
  readonly indexSpace: IndexSpace;
  readonly counters: GarbageCounters;
  /** Bytes that wait for the log. */
  queuedBytes(): number;
  queuedSlotBytes(): number;
}

export class SpaceGauge {
  /** False until the segment cleaner runs, and while it finds no segment to free. */
  mayClean = false;
  readonly capacity: UsableCapacity;
  readonly ledger: GarbageLedger;
  readonly #deps: GaugeDeps;
  #isFull = false;
  #shortUntilMs = Number.NEGATIVE_INFINITY;

  constructor(deps: GaugeDeps) {
    this.#deps = deps;
    this.capacity = new UsableCapacity(deps.capacityBytes, deps.segments.table);
    const { clock, counters } = deps;
    this.ledger = new GarbageLedger({ clock, counters, storedBytes: () => this.storedBytes() });
  }

  garbage(): GarbageEstimate {
    return this.ledger.estimate();
  }

  /** The space as operators see it. */
  shownSpace(): StoreSpace {
    return this.space(this.ledger.certain());
  }

  /** The space that decisions go by. */
  space(garbage = this.garbage()): StoreSpace {
    const { index } = this.#deps;
    const capacityBytes = this.capacity.bytes;
    const full = this.isFull();
    const usedBytes = this.#usedBytes(garbage);
    const freeBytes = full ? 0 : Math.max(0, this.fittingBytes() - usedBytes);
    return {
      capacityBytes,
      usedBytes,
      freeBytes,
      reserveBytes: Math.max(0, capacityBytes - usedBytes - freeBytes),
      reclaimableBytes: Math.max(0, this.logBytes() - usedBytes),
      hiddenBytes: garbage.hiddenBytes,
      chunkCount: index.count,
      chunkBytes: index.bytes,
      overheadBytes: index.count * recordHeaderBytes,
      full,
    };
  }

  /** How much live data fits within the usable capacity. */
  fittingBytes(): number {
    const { segments } = this.#deps;
    const logBytes = Math.min(segments.sizeBytes(), this.capacity.bytes);
    return limitsOf(logBytes, segments.table.segmentBytes).newBytes;
  }

  limits(): SpaceLimits {
    const { segments } = this.#deps;
    return limitsOf(segments.sizeBytes(), segments.table.segmentBytes);
  }

  /** All indexed chunks with their headers, garbage included. */
  storedBytes(): number {
    const { index } = this.#deps;
    return index.bytes + index.count * recordHeaderBytes;
  }

  /** The bytes of the segments in use, without their free slots. */
  logBytes(): number {
    return this.#deps.segments.table.usedBytes() - this.freeSlotBytes();
  }

  freeSlotBytes(): number {
    return this.#deps.segments.table.slots.freeBytes;
  }

  /** How many bytes hosts may still write before a sweep must reclaim space. */
  headroomBytes(): number {
    return this.limits().hostBytes - this.storedBytes();
  }

  /** How many bytes the log can take before the cleaner must reclaim space. */
  unwrittenBytes(): number {
    return this.#deps.segments.claimableBytes("ordinary");
  }

  /** Like `unwrittenBytes`, but less if the file system would be full before that. */
  reachableBytes(): number {
    const { bytes, offeredBytes } = this.capacity;
    if (bytes >= offeredBytes) return this.unwrittenBytes();
    const leftBytes = (1 - preallocatedShare) * bytes - this.#deps.segments.table.usedBytes();
    return Math.min(this.unwrittenBytes(), leftBytes);
  }

  isRoomy(): boolean {
    return this.reachableBytes() >= roomyShare * this.capacity.bytes;
  }

  /** Whether the log can give a segment to slots, and keep the space that the cleaner needs. */
  maySpareSegment(): boolean {
    const { isDiskFull, table } = this.#deps.segments;
    return !isDiskFull && this.reachableBytes() >= this.cleaningBandBytes() + table.segmentBytes;
  }

  /** Whether writes would soon wait for the segment cleaner, if it freed nothing. */
  isLogTight(): boolean {
    return 2 * this.reachableBytes() < this.cleaningBandBytes() + this.cleaningGoalBytes();
  }

  /** The space that the segment cleaner keeps free, or ready for the next checkpoint. */
  cleaningGoalBytes(): number {
    const bandBytes = this.cleaningBandBytes();
    const { segmentBytes, countMax } = this.#deps.segments.table;
    const marginBytes = Math.min(goalSegments, goalShareMax * countMax) * segmentBytes;
    return bandBytes + Math.max(bandBytes, marginBytes);
  }

  /** Writes are throttled to the segment cleaner's pace when the log has less space than this. */
  cleaningBandBytes(): number {
    return Math.max(this.limits().stepBytes, 2 * this.#deps.segments.table.segmentBytes);
  }

  /** Whether the brick refuses new data, and reclaiming garbage would not change that. */
  isFull(): boolean {
    const { newBytes, stepBytes } = this.limits();
    const writableBytes = this.#isFull
      ? Math.min(spaceAgainBytesMax, spaceAgainSteps * stepBytes)
      : 0;
    this.#isFull = this.#usedBytes() >= newBytes - writableBytes || this.#isLogStuck(stepBytes);
    return this.#isFull;
  }

  /** The file system has no space for the log or the index, whatever the brick's capacity. */
  isFileSystemFull(): boolean {
    return this.#deps.segments.isDiskFull || this.#deps.indexSpace.isOutOfSpace;
  }

  /** Whether both the brick and its file system are full, so that even map entries soon fail. */
  isOutOfSpace(): boolean {
    return this.isFileSystemFull() && this.isFull();
  }

  /**
   * Whether space is low. Chunks must then not be inlined in map entries, which bypass the write
   * throttle.
   */
  isShort(): boolean {
    const shortBytes = shortSegments * this.#deps.segments.table.segmentBytes;
    const isUsedUp = this.headroomBytes() < Math.max(shortBytes, this.garbage().deadBytes);
    const nowMs = this.#deps.clock.nowMs();
    if (isUsedUp) this.#shortUntilMs = nowMs + shortForMs;
    else if (this.unwrittenBytes() < this.cleaningBandBytes()) {
      this.#shortUntilMs = Math.max(this.#shortUntilMs, nowMs + shortOfLogForMs);
    }
    return nowMs < this.#shortUntilMs;
  }

  /** Whether a chunk is refused for lack of space, and not only delayed. */
  refuses(purpose: PutPurpose): boolean {
    if (!this.isFull()) return false;
    const { newBytes, upkeepBytes, stepBytes } = this.limits();
    if (purpose === "new" || this.#isLogStuck(stepBytes)) return true;
    // An overwrite takes space permanently if a snapshot keeps the old data. The garbage estimate
    // is too rough to detect that until almost no garbage is left.
    const usedBytes = this.#usedBytes();
    const isSettled = this.storedBytes() - usedBytes < stepBytes / 8;
    // Refuse background writes too: retrying in vain would leave garbage copies on other bricks.
    const endBytes = purpose === "overwrite" ? newBytes + (3 / 4) * stepBytes : upkeepBytes;
    return isSettled && usedBytes >= endBytes;
  }

  /** The permitted write rate for background work or for hosts; infinite while space is ample. */
  bytesPerSecond(isUpkeep: boolean): number {
    const { deadBytes, hiddenBytes, roundMs } = this.garbage();
    const { hostBytes, upkeepBytes, stepBytes } = this.limits();
    const queuedBytes = this.#deps.queuedBytes();
    const takenBytes = this.storedBytes() + queuedBytes + this.#deps.queuedSlotBytes();
    // Garbage from background work may exceed the hosts' limit, but must not stop their writes.
    const endBytes = isUpkeep ? upkeepBytes : hostBytes + Math.min(deadBytes, stepBytes / 2);
    const leftBytes = endBytes - takenBytes;
    // Dead parts of live chunks (`hiddenBytes`) count too: compaction needs free space first.
    const bySweeps = rateToLast(leftBytes, deadBytes + hiddenBytes, roundsToLast * roundMs);
    if (!this.mayClean) return bySweeps;
    const unwrittenBytes = this.unwrittenBytes() - queuedBytes;
    return Math.min(bySweeps, rateToLast(unwrittenBytes, this.cleaningBandBytes(), cleaningMs));
  }

  #usedBytes({ deadBytes, hiddenBytes } = this.garbage()): number {
    return Math.max(0, this.storedBytes() - deadBytes - hiddenBytes);
  }

  /** True if the log has no space for chunks, and none is about to be reclaimed. */
  #isLogStuck(stepBytes: number): boolean {
    const { segments, indexSpace } = this.#deps;
    if (indexSpace.isOutOfSpace) return true;
    const unwrittenBytes = this.unwrittenBytes();
    if (unwrittenBytes >= 2 * chunkBytesMax) return false;
    if (segments.isWaitingForSpace) return true;
    // The cleaner may overdraw the log's space by one segment. Beyond that, a full disk stops it.
    const borrowedBytes = this.#isFull ? 0 : segments.table.segmentBytes;
    if (segments.isDiskFull && unwrittenBytes < -borrowedBytes) return true;
    if (segments.table.slots.spareBytes >= segments.table.segmentBytes) return false;
    return !this.mayClean && this.garbage().deadBytes < stepBytes / 2;
  }
}

/**
 * The rate in bytes a second at which `leftBytes` last for `spanMs`. It rises to infinity as they
 * approach `ampleBytes`, so that the limit begins without a jump.
 */
function rateToLast(leftBytes: number, ampleBytes: number, spanMs: number): number {
  if (leftBytes <= 0) return 0;
  if (leftBytes >= ampleBytes) return Number.POSITIVE_INFINITY;
  return ((leftBytes / spanMs) * 1000) / (1 - leftBytes / ampleBytes);
}
