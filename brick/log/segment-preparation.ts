import { zeroBlockBytes, zeros } from "../memory/zero-block.ts";
import { pauseFor } from "../platform/pause.ts";
import {
  DiskError,
  type DiskFile,
  isNoSpace,
  type NoSpaceError,
  type Platform,
} from "../platform/platform.ts";
import type { Shortage } from "../platform/shortages.ts";
import { MiB } from "../sizes.ts";
import type { CommitPace } from "./commit-pace.ts";
import type { Segment } from "./segment.ts";
import { logFolder, type SegmentFiles } from "./segment-files.ts";
import type { SegmentTable } from "./segment-table.ts";
import { controlBytes } from "./space-claims.ts";
import { ZeroFill } from "./zero-fill.ts";

/** Space is reserved in steps of this size. */
const reserveStepBytes = 64 * MiB;
/** The minimum space preallocated ahead of the log, used while little has been written. */
const aheadBytesMin = 4 * MiB;
/** Limits on the space preallocated for a busy log: in segments, and as a share of capacity. */
const aheadSegmentsMax = 8;
const aheadCapacityShare = 1 / 8;
/** While the log is busy, preallocation is deferred until fewer segments than this are ready. */
const aheadSegmentsUrgent = 1;
/** Once this many segments are ready, preallocation pauses after each step. */
const aheadSegmentsAtOnce = 2;
/** A gap of this length between writes counts as a pause, in which preallocation may run. */
const quietMs = 20;
/** How often a full disk is checked again. */
const retryMs = 1000;
/** Hysteresis: a full disk must regain this share more than the minimum free space to recover. */
export const spaceAboveFloorShare = 1 / 4;
/** The inodes that the log leaves to the index and to Raft. */
const floorFiles = 32;
/** Quotas are checked each time that the log has grown by this share of the minimum free space. */
const uncheckedShare = 1 / 4;
/** Besides the log's, up to so many segments are allocated and not written yet. */
const aheadSlotSegmentsMax = 3;

/** Records needed for failover may use a little of the disk's minimum free space. */
const belowFloor = { floorBytes: 0, stepBytes: zeroBlockBytes };

export interface PreparationEvents {
  /** Called when space was preallocated, or when preallocation failed for lack of space. */
  changed(): void;
  /** The disk is no longer full. */
  diskHasSpace(): void;
}

/**
 * Prepares space ahead of the log, so that commits need not wait for the file system, and rarely
 * meet a full disk. Space is reserved with fallocate where possible, and otherwise written with
 * zeros.
 */
export class SegmentPreparation {
  readonly #platform: Platform;
  readonly #files: SegmentFiles;
  readonly table: SegmentTable;
  /** The free space that the log leaves. It includes what the file system fails to reserve. */
  readonly floorBytes: number;
  /** What has run out, while the file system has no space for more of the log. */
  shortage: Shortage | null = null;
  /** The full file system has refused a write even into prepared space. */
  isRefusing = false;
  readonly #aheadBytesMax: number;
  readonly #events: PreparationEvents;
  readonly #zeroFill: ZeroFill;
  #writtenThisBootBytes = 0;
  /** The value of `#writtenThisBootBytes` when the timer that detects a write pause was started. */
  #writtenAtQuietTimerBytes = 0;
  #hasQuietTimer = false;
  #isPreparing = false;
  /** Resolves when the latest preparation has finished. */
  #preparing: Promise<void> = Promise.resolve();
  /** The latest step of preparation for the log. */
  #step: Promise<void> = Promise.resolve();
  /** True if fallocate worked last time, so there is no need to write zeros. */
  #canReserve = false;
  /** How many refused writes have not succeeded yet. */
  #refusedCount = 0;
  /** How much the log may grow before quotas are checked again. */
  #checkedBytes = 0;
  #hasRetryTimer = false;
  #isStopped = false;

  constructor(
    platform: Platform,
    files: SegmentFiles,
    { table, pace }: { readonly table: SegmentTable; readonly pace: CommitPace },
    limits: { readonly capacityBytes: number; readonly diskFloorBytes: number },
    events: PreparationEvents,
  ) {
    this.#platform = platform;
    this.#files = files;
    this.table = table;
    const { segmentBytes } = table;
    const share = limits.capacityBytes * aheadCapacityShare;
    this.#aheadBytesMax = Math.min(share, aheadSegmentsMax * segmentBytes);
    const unwrittenBytes = this.#aheadBytesMax + aheadSlotSegmentsMax * segmentBytes;
    this.floorBytes = limits.diskFloorBytes + (platform.disk.reservesNothing ? unwrittenBytes : 0);
    this.#events = events;
    const ahead = () => [table.current, ...table.ready];
    const wantedBytes = () => this.#wantedAheadBytes();
    const onFilled = () => events.changed();
    this.#zeroFill = new ZeroFill(platform, files, pace, ahead, wantedBytes, onFilled);
  }

  /** The file system has no space for more of the log. */
  get isDiskFull(): boolean {
    return this.shortage !== null;
  }

  /** The offset up to which the segment may be written now. */
  writableBytes(segment: Segment): number {
    return this.#zeroFill.writableBytes(segment);
  }

  /** A commit of `bytes` is about to be written to the current segment. */
  noteCommit(bytes: number): void {
    this.#zeroFill.noteCommit(this.table.current, bytes);
    this.#writtenThisBootBytes += bytes;
  }

  /** Records the file system's free space, which other programs also consume. */
  noteFreeSpace(freeBytes: number): void {
    if (!this.isDiskFull && freeBytes < this.floorBytes) {
      this.#noteDiskFull(tooLittle(freeBytes));
    }
  }

  /** Looks for a quota or a lack of inodes, which an idle log would not meet. */
  async watchLimits(): Promise<void> {
    try {
      if (!this.isDiskFull) await this.#checkLimits(this.floorBytes);
    } catch (error) {
      if (!isNoSpace(error)) throw error;
      this.#noteDiskFull(error);
    }
  }

  /** The disk counts as full at least until the returned function says that the write is done. */
  noteRefusedWrite(error: NoSpaceError): () => void {
    this.isRefusing = true;
    this.#refusedCount += 1;
    this.#noteDiskFull(error);
    return () => {
      this.#refusedCount -= 1;
    };
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#zeroFill.stop();
    await this.#preparing;
  }

  /** Starts preparing space in the background, if it is needed. */
  prepare(): void {
    if (this.#isPreparing || this.#isStopped) return;
    if (this.isDiskFull) {
      this.#takePrepared();
      return;
    }
    this.#zeroFill.startIfNeeded();
    if (this.#segmentToPrepare() === null || this.#isWaitingForQuiet()) return;
    // Use a flag of its own, because `#prepareAll` may finish before `#preparing` is assigned.
    this.#isPreparing = true;
    this.#preparing = this.#prepareAll();
  }

  /** Allocates a whole segment, and makes its slots available. On a full disk it adds none. */
  async addSlots(): Promise<void> {
    const { table } = this;
    const segment = table.takeForSlots();
    // The segment may have been ready for the log, with zeros still on their way to it.
    await this.#step.catch(() => {});
    await this.#zeroFill.forget(segment);
    try {
      this.#files.setUncached(segment.number, true);
      while (segment.preparedBytes < table.segmentBytes) await this.#extend(segment);
      await this.#files.setKind(segment.number, true);
    } catch (error) {
      if (!isNoSpace(error) || this.#files.hasSlots(segment.number)) throw error;
      segment.state = "closed";
      table.release(segment);
      this.#noteDiskFull(error);
      return;
    }
    await this.#zeroFill.forget(segment);
    table.slots.add(segment);
  }

  /** Preallocation slows down commits, so it waits for a pause in writes unless it is urgent. */
  #isWaitingForQuiet(): boolean {
    const aheadBytes = this.table.preparedAheadBytes();
    const urgentBytes = Math.max(aheadBytesMin, this.table.segmentBytes * aheadSegmentsUrgent);
    if (aheadBytes < urgentBytes) return false;
    if (this.#hasQuietTimer) return true;
    if (this.#writtenAtQuietTimerBytes === this.#writtenThisBootBytes) return false;
    this.#hasQuietTimer = true;
    this.#writtenAtQuietTimerBytes = this.#writtenThisBootBytes;
    this.#platform.clock.after(quietMs, () => {
      this.#hasQuietTimer = false;
      this.prepare();
    });
    return true;
  }

  async #prepareAll(): Promise<void> {
    const { clock } = this.#platform;
    try {
      await this.#prepareForControl();
      for (;;) {
        const segment = this.#isStopped || this.isDiskFull ? null : this.#segmentToPrepare();
        if (segment === null || this.#isWaitingForQuiet()) return;
        const begunMs = clock.nowMs();
        await this.#prepareStep(segment);
        this.#events.changed();
        if (this.#canReserve) continue;
        const restMs = this.#zeroFill.restMsAfter(begunMs);
        const isAmple =
          this.table.preparedAheadBytes() >= aheadSegmentsAtOnce * this.table.segmentBytes;
        if (isAmple) await pauseFor(clock, restMs);
      }
    } catch (error) {
      this.#noteDiskFull(isNoSpace(error) ? error : this.#platform.crash(error));
    } finally {
      this.#isPreparing = false;
      // Always report a change: a recycled segment becomes ready without any event of its own.
      this.#events.changed();
      this.#zeroFill.startIfNeeded();
    }
  }

  #noteDiskFull(error: NoSpaceError): void {
    if (!this.isDiskFull)
      this.#platform.log(
        `log: the file system has no space for more of it, writes wait (${error.message})`,
        "warn",
      );
    this.shortage = error.code;
    this.#checkedBytes = 0;
    this.#takePrepared();
    this.#events.changed();
    this.#retryLater();
  }

  #retryLater(): void {
    if (this.#hasRetryTimer) return;
    this.#hasRetryTimer = true;
    this.#platform.clock.after(retryMs, () => {
      this.#hasRetryTimer = false;
      if (this.#isStopped) return;
      if (this.#isPreparing || this.#refusedCount > 0) this.#retryLater();
      else {
        this.#isPreparing = true;
        this.#preparing = this.#retry();
      }
    });
  }

  /** On a full disk, takes recycled segments into use, since their space is already allocated. */
  #takePrepared(): void {
    const table = this.table;
    while (this.#mayTakeMore()) {
      if (table.preparedAheadBytes() >= this.#wantedAheadBytes()) return;
      const segment = table.takePrepared();
      if (segment === null) return;
      table.ready.unshift(segment);
    }
  }

  /** The disk has space again if enough is free and the next step of preparation succeeds. */
  async #retry(): Promise<void> {
    try {
      await this.#prepareForControl();
      const freeBytes = await this.#platform.disk.freeBytes();
      const wantedBytes = this.floorBytes * (1 + spaceAboveFloorShare);
      if (freeBytes < wantedBytes) throw tooLittle(freeBytes);
      await this.#checkLimits(wantedBytes + Math.min(reserveStepBytes, this.table.segmentBytes));
      const segment = this.#isStopped ? null : this.#segmentToPrepare();
      if (segment !== null) await this.#prepareStep(segment);
      if (this.#refusedCount > 0) return this.#retryLater();
      this.shortage = null;
      this.isRefusing = false;
      this.#events.diskHasSpace();
      this.#platform.log("log: there is space again", "info");
    } catch (error) {
      this.#noteDiskFull(isNoSpace(error) ? error : this.#platform.crash(error));
    } finally {
      this.#isPreparing = false;
      this.prepare();
      this.#events.changed();
    }
  }

  /** Preallocates just enough for failover (control) records, even below the minimum free space. */
  async #prepareForControl(): Promise<void> {
    if (this.#isStopped || this.table.preparedAheadBytes() >= controlBytes(this.table)) return;
    const segment = this.#segmentToPrepare();
    if (segment !== null) await this.#prepareStep(segment, belowFloor);
  }

  /** The segment that needs space next, or null. */
  #segmentToPrepare(): Segment | null {
    const { current, ready, segmentBytes } = this.table;
    const [next] = ready;
    // A full disk may leave several segments partly allocated. Extend them in order of use.
    if (next !== undefined && this.#endsSoon(current)) return current;
    if (next !== undefined && this.#endsSoon(next)) return next;
    if (this.table.preparedAheadBytes() >= this.#wantedAheadBytes()) return null;
    const isIncomplete = ({ preparedBytes, wipe }: Segment) => preparedBytes < segmentBytes || wipe;
    if (current.preparedBytes < segmentBytes) return current;
    const incomplete = ready.find(isIncomplete);
    if (incomplete !== undefined) return incomplete;
    if (!this.#mayTakeMore()) return null;
    const segment = this.table.takeFree();
    this.#files.setUncached(segment.number, true);
    ready.push(segment);
    return isIncomplete(segment) ? segment : null;
  }

  /** Whether another segment may be preallocated. Over capacity, only one may be ready. */
  #mayTakeMore(): boolean {
    return this.table.ready.length < Math.max(1, this.table.leftCount);
  }

  /** Whether the segment is only partly preallocated, with too little left for a large batch. */
  #endsSoon({ preparedBytes, writtenBytes, wipe }: Segment): boolean {
    const { segmentBytes } = this.table;
    const enoughBytes = Math.min(aheadBytesMin, segmentBytes - writtenBytes);
    return !wipe && preparedBytes < segmentBytes && preparedBytes - writtenBytes < enoughBytes;
  }

  /** How much to preallocate: as much as was written since startup, within limits. */
  #wantedAheadBytes(): number {
    const { segmentBytes } = this.table;
    const written = this.#writtenThisBootBytes;
    if (written < aheadBytesMin / 4) return Math.min(aheadBytesMin, segmentBytes);
    return Math.max(segmentBytes, Math.min(written, this.#aheadBytesMax));
  }

  /** The free bytes show neither a quota nor the inodes, and the index needs some of those too. */
  async #checkLimits(bytes: number): Promise<void> {
    await this.#platform.disk.checkLimits?.({ bytes, files: floorFiles });
    this.#checkedBytes = this.floorBytes * uncheckedShare;
  }

  #prepareStep(segment: Segment, limits?: typeof belowFloor): Promise<void> {
    this.#step = this.#extend(segment, limits);
    return this.#step;
  }

  async #extend(
    segment: Segment,
    { floorBytes, stepBytes } = {
      floorBytes: this.floorBytes,
      stepBytes: reserveStepBytes,
    },
  ): Promise<void> {
    const from = segment.preparedBytes;
    const { disk } = this.#platform;
    const leftBytes = (await disk.freeBytes()) - floorBytes;
    const bytesMax = Math.min(stepBytes, this.table.segmentBytes - from);
    if (leftBytes < Math.min(zeroBlockBytes, bytesMax)) {
      throw new DiskError("ENOSPC", "the file system is at its floor");
    }
    const lengthBytes = leftBytes < bytesMax ? zeroBlockBytes : bytesMax;
    if (floorBytes > 0 && lengthBytes > this.#checkedBytes)
      await this.#checkLimits(floorBytes + lengthBytes);
    const make = async (file: DiskFile) => {
      if (segment.wipe) await file.truncate(0);
      segment.wipe = false;
      this.#canReserve = await reserve(file, from, lengthBytes);
      const madeBytes = this.#canReserve ? lengthBytes : Math.min(zeroBlockBytes, bytesMax);
      if (!this.#canReserve) await file.write(from, [zeros.subarray(0, madeBytes)]);
      await file.sync();
      return madeBytes;
    };
    const madeBytes = await this.#files.with(segment.number, make, { create: true });
    if (from === 0) {
      await this.#files.syncFolder(logFolder);
      if (segment.number === 1) await this.#files.syncFolder("");
    }
    this.#checkedBytes -= madeBytes;
    if (this.#canReserve && !disk.reservesNothing) this.#zeroFill.noteReserved(segment);
    segment.preparedBytes = from + madeBytes;
  }
}

function tooLittle(freeBytes: number): NoSpaceError {
  return new DiskError("ENOSPC", `${freeBytes} bytes are left of the file system`) as NoSpaceError;
}

/** Extends the file with fallocate, all or nothing. If false, the caller writes zeros instead. */
async function reserve(file: DiskFile, from: number, lengthBytes: number): Promise<boolean> {
  try {
    return (await file.allocate?.(from, lengthBytes)) ?? false;
  } catch (error) {
    if (isNoSpace(error)) await file.truncate(from);
    throw error;
  }
}
