import { assert } from "../assert.ts";
import type { NoSpaceError, Platform } from "../platform/platform.ts";
import type { Shortage } from "../platform/shortages.ts";
import { MiB } from "../sizes.ts";
import {
  batchAlignBytes,
  batchHeaderBytes,
  recordAlignBytes,
  recordHeaderBytes,
} from "./batch-format.ts";
import { CommitPace } from "./commit-pace.ts";
import type { Segment } from "./segment.ts";
import type { SegmentFiles } from "./segment-files.ts";
import { SegmentPreparation } from "./segment-preparation.ts";
import { SegmentTable } from "./segment-table.ts";
import {
  type Claim,
  claimableBytes,
  findBatchTarget,
  fitsCurrent,
  unwrittenBytes,
} from "./space-claims.ts";

export const segmentBytesDefault = 64 * MiB;
const segmentBytesMin = 16 * 1024;
export const segmentBytesMax = 1024 * MiB;
/** Limit for any record, even if a segment could hold more: a commit must not take too long. */
export const recordBodyBytesMax = 1 * MiB;

export interface SegmentLimits {
  segmentBytes: number;
  capacityBytes: number;
  /** Free bytes of the file system that the log leaves to the index and to other users. */
  diskFloorBytes: number;
}

/** Allocates space for the log's batches, and moves on to a new segment when one is full. */
export class Segments {
  readonly table: SegmentTable;
  readonly pace = new CommitPace();
  /** Called when waiting records should try again. */
  onChange: () => void = () => {};
  readonly #files: SegmentFiles;
  readonly #preparation: SegmentPreparation;
  #isWaitingForSpace = false;
  #mayWait = true;

  constructor(platform: Platform, files: SegmentFiles, limits: SegmentLimits) {
    const { segmentBytes, capacityBytes } = limits;
    assert(segmentBytes % batchAlignBytes === 0, "segments are made of 4 KiB pages");
    assert(segmentBytes >= segmentBytesMin && segmentBytes <= segmentBytesMax);
    this.#files = files;
    this.table = new SegmentTable(segmentBytes, capacityBytes);
    this.#preparation = new SegmentPreparation(platform, files, this, limits, {
      changed: () => this.onChange(),
      // Any waiting records retry now, and set the flag again if they still find no space.
      diskHasSpace: () => {
        this.#isWaitingForSpace = false;
      },
    });
  }

  /** The longest body that a record may have. */
  get bodyBytesMax(): number {
    const overheadBytes = batchHeaderBytes + recordHeaderBytes + recordAlignBytes;
    return Math.min(this.table.segmentBytes - overheadBytes, recordBodyBytesMax);
  }

  /** The file system has no space for more of the log. */
  get isDiskFull(): boolean {
    return this.#preparation.isDiskFull;
  }

  /** What has run out, while the disk is full. */
  get shortage(): Shortage | null {
    return this.#preparation.shortage;
  }

  /** The full file system has refused a write even into prepared space. */
  get isRefusing(): boolean {
    return this.#preparation.isRefusing;
  }

  /** The free space that the log leaves in the file system. */
  get floorBytes(): number {
    return this.#preparation.floorBytes;
  }

  /** True while a mandatory record (one that cannot be refused) is waiting for space. */
  get isWaitingForSpace(): boolean {
    return this.#isWaitingForSpace;
  }

  /** The bytes still available to records of this priority class (`claim`). May be negative. */
  claimableBytes(claim: Claim): number {
    return claimableBytes(this.#preparation, claim);
  }

  /** The size of the log when all of it is used: less than the capacity on a full disk. */
  sizeBytes(): number {
    return this.table.usedBytes() + unwrittenBytes(this.#preparation);
  }

  /** Starts the log in `current`, or in another segment if null. */
  start(current: Segment | null): void {
    this.table.start(current);
    this.#files.setUncached(this.table.current.number, current === null);
    this.#preparation.prepare();
  }

  /**
   * Finds space for a batch of `bytes` (whole pages), in the next segment if necessary. Until
   * shutdown, records that cannot be refused get "later" instead of "never", and wait for space.
   */
  findSpace(bytes: number, claim: Claim): "now" | "later" | "never" {
    const target = findBatchTarget(this.#preparation, bytes, claim);
    if (target === "next") this.#switchToNext();
    const found = target === "current" || target === "next" ? "now" : target;
    if (claim === "ordinary" || claim === "cleaning") return found;
    const waits = found === "never" && this.#mayWait;
    // Small control records can fit while others still wait, so they do not clear the flag.
    if (claim === "reserve" || waits) this.#isWaitingForSpace = waits;
    return waits ? "later" : found;
  }

  /** Whether a batch of `bytes` fits into the current segment as it is. */
  fits(bytes: number, claim: Claim): boolean {
    return fitsCurrent(this.#preparation, bytes, claim);
  }

  /** Call before a batch of `bytes` is written at the end of the current segment. */
  noteCommit(bytes: number, position: number): void {
    const { current } = this.table;
    current.writtenBytes += bytes;
    current.lastPosition = position;
    current.dirty = true;
    assert(current.writtenBytes <= current.preparedBytes, "writing beyond the prepared space");
    this.#preparation.noteCommit(bytes);
    this.#files.setUncached(current.number, false);
    this.#preparation.prepare();
  }

  /** Takes a segment from the log for slots, unless the disk proves full. One call at a time. */
  addSlots(): Promise<void> {
    return this.#preparation.addSlots();
  }

  /** Frees a recycled segment. Its new epoch (reuse counter) must already be durable. */
  release(segment: Segment): void {
    this.table.release(segment);
    this.#isWaitingForSpace = false;
    this.#preparation.prepare();
    this.onChange();
  }

  /** Records the file system's free space, which other programs also consume. */
  noteFreeSpace(freeBytes: number): void {
    this.#preparation.noteFreeSpace(freeBytes);
  }

  /** Looks for a quota or a lack of inodes, which an idle log would not meet. */
  watchLimits(): Promise<void> {
    return this.#preparation.watchLimits();
  }

  /** The disk counts as full at least until the returned function says that the write is done. */
  noteRefusedWrite(error: NoSpaceError): () => void {
    return this.#preparation.noteRefusedWrite(error);
  }

  /** Call at shutdown: from now on, records are refused instead of waiting for space. */
  endWaiting(): void {
    this.#mayWait = false;
    this.onChange();
  }

  stop(): Promise<void> {
    return this.#preparation.stop();
  }

  /** Preparation goes on in `noteCommit`. Before that, zeros could take the batch's place. */
  #switchToNext(): void {
    this.#files.endWriting(this.table.switchToNext().number);
  }
}
