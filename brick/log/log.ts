import { assert } from "../assert.ts";
import { LatencyHistogram } from "../metrics/latency-histogram.ts";
import { StageTimes, stage } from "../metrics/stage-times.ts";
import type { Platform, TimerHandle } from "../platform/platform.ts";
import type { BrickNumber } from "../sizes.ts";
import { type BatchRecord, batchBytesMax, batchRecordsMax, encodeBatch } from "./batch.ts";
import { alignUp, batchAlignBytes, batchHeaderBytes, recordBytesInBatch } from "./batch-format.ts";
import type { CommitPace, Urgency } from "./commit-pace.ts";
import type { SegmentFiles } from "./segment-files.ts";
import type { Segments } from "./segments.ts";
import { SharedFlush, type SideWrite } from "./side-writes.ts";
import type { Claim } from "./space-claims.ts";

const slowFlushMs = 500;

/** The location of a record's body in the log. */
export interface RecordLocation {
  segment: number;
  epoch: number;
  offsetBytes: number;
  lengthBytes: number;
}

/** A record to be appended. */
export interface LogRecord extends BatchRecord, Urgency {
  readonly claim: Claim;
  /** Records of the same stream, such as those of one shard, are never reordered. */
  readonly stream: number;
  /** A write elsewhere that is part of the record. The commit ends only once that is durable. */
  readonly alongside?: Promise<void>;
  /**
   * Called once, with the record's location when it is durable, or with null if it was refused.
   * Records complete in append order, except that control records (needed for failover) may
   * overtake other streams' records that are waiting for space.
   */
  readonly done: (location: RecordLocation | null) => void;
}

/** A boundary between two batches. */
export interface LogBoundary {
  /** The sequence number of the next batch in the log. */
  position: number;
  /** The segment and offset at which the last batch ended. The segment is 0 in an empty log. */
  segment: number;
  offsetBytes: number;
  /** Checksum of the last batch header; 0 before the first. */
  previousChecksum: number;
}

export interface LogIdentity {
  brick: number;
  boot: number;
  salt: number;
}

export interface LogCounters {
  flushes: number;
  records: number;
  bodyBytes: number;
  /** With the slots that the records name, since a replay reads those too. */
  writtenBytes: number;
  refused: number;
}

/** The records of one commit. Those that are not in `written` are refused. */
interface Taken {
  readonly records: LogRecord[];
  readonly written: LogRecord[];
}

const zeroPage = Buffer.alloc(batchAlignBytes);

/**
 * A write may be acknowledged only once it is durable, and a flush is slow. So the log uses group
 * commit: records that queue up during one commit form the next batch, with a single write and a
 * single flush. One commit runs at a time, so a power cut can tear only the last batch.
 */
export class Log {
  readonly counters: LogCounters = {
    flushes: 0,
    records: 0,
    bodyBytes: 0,
    writtenBytes: 0,
    refused: 0,
  };
  /** How long each write and flush took. */
  readonly flushLatency = new LatencyHistogram();
  readonly stages: StageTimes;
  readonly pace: CommitPace;
  queuedBytes = 0;
  /** The part of `queuedBytes` that is in background records. */
  backgroundBytes = 0;
  /** Called after each commit, right after the `done` callbacks of its records. */
  onCommitted: () => void = () => {};
  readonly #platform: Platform;
  readonly #identity: LogIdentity;
  readonly #segments: Segments;
  readonly #files: SegmentFiles;
  #queue: LogRecord[] = [];
  #queueAt = 0;
  /** When the oldest queued record was appended, if its latency is being sampled. */
  #queuedSinceMs = 0;
  /** Runs while the next commit waits for more records. */
  #waitTimer: TimerHandle | null = null;
  /** The slots of the next commit. */
  #slots: SharedFlush | null = null;
  #isHurried = false;
  #isBeginDue = false;
  #isCommitting = false;
  #isInCallbacks = false;
  #idleWaiters: (() => void)[] = [];
  /** The end of the last durable batch. */
  #end: LogBoundary;
  /** The end of the last batch whose callbacks have all run. */
  #answeredEnd: LogBoundary;

  constructor(
    platform: Platform,
    identity: LogIdentity,
    segments: Segments,
    files: SegmentFiles,
    end: LogBoundary,
  ) {
    this.#platform = platform;
    this.stages = new StageTimes(platform.clock);
    this.pace = segments.pace;
    this.#identity = identity;
    this.#segments = segments;
    this.#files = files;
    this.#end = end;
    this.#answeredEnd = end;
    segments.onChange = () => this.#wake();
    files.countReading = (bytes) => {
      this.pace.readingBytes += bytes;
      if (bytes < 0 && this.#waitTimer !== null) this.#wake();
    };
  }

  /** The log position up to which all `done` callbacks have run. Null while some are running. */
  get answered(): LogBoundary | null {
    return this.#isInCallbacks ? null : this.#answeredEnd;
  }

  append(record: LogRecord): void {
    assert(record.bodyBytes <= this.#segments.bodyBytesMax, "the record is too long for the log");
    if (this.#queue.length === 0) this.#queuedSinceMs = this.stages.since(stage.writeQueue);
    this.#queue.push(record);
    this.#countQueued(record, 1);
    this.#wake();
  }

  /**
   * Makes the writes in the next commit, so that one flush serves all. The caller must at once
   * append the records that name them, with the result as `alongside`.
   */
  shareFlush(writes: readonly SideWrite[]): Promise<void> {
    this.#slots ??= new SharedFlush(this.#platform.clock, this.#files);
    return this.#slots.add(writes);
  }

  /** The next commit does not wait for a host's record. Call it when a host waits elsewhere. */
  hurry(): void {
    this.#isHurried = true;
    this.#wake();
  }

  /** See `CommitPace.endRound`. */
  endRound(gateway: BrickNumber, isLast: boolean): void {
    this.pace.endRound(gateway, isLast);
    this.#wake();
  }

  /** Refuses the records of this stream if they are waiting for space. Returns whether any were. */
  refuseWaiting(stream: number): boolean {
    if (!this.#segments.isWaitingForSpace) return false;
    const waiting = this.#queue.slice(this.#queueAt);
    const refused = waiting.filter((record) => record.stream === stream);
    if (refused.length === 0) return false;
    this.#queue = waiting.filter((record) => record.stream !== stream);
    this.#queueAt = 0;
    for (const record of refused) {
      this.#countQueued(record, -1);
      record.done(null);
    }
    return true;
  }

  /** Resolves when nothing is queued or in progress. */
  idle(): Promise<void> {
    if (!this.#isCommitting && this.#queue.length === 0) return Promise.resolve();
    return new Promise((resolve) => this.#idleWaiters.push(resolve));
  }

  #countQueued(record: LogRecord, sign: 1 | -1): void {
    const { bodyBytes, isBackground } = record;
    this.pace.countQueued(record, sign);
    this.queuedBytes += sign * bodyBytes;
    if (isBackground === true) this.backgroundBytes += sign * bodyBytes;
  }

  #wake(): void {
    if (this.#isBeginDue || this.#isCommitting || this.#queue.length === 0) return;
    this.#isBeginDue = true;
    this.#platform.clock.soon(() => {
      this.#isBeginDue = false;
      this.#begin();
    });
  }

  #begin(): void {
    if (this.#isCommitting || this.#waitsForMore()) return;
    const taken = this.#takeBatch();
    const slots = this.#slots;
    this.#slots = null;
    // Without a batch the slots must become durable too, or their records could never be refused.
    if (taken.written.length === 0) void slots?.end();
    if (taken.records.length === 0) return;
    this.#isCommitting = true;
    this.#isHurried = false;
    this.pace.noteBegun();
    this.#commit(taken, slots).catch((error: unknown) => this.#platform.crash(error));
  }

  /**
   * Whether the next batch is put off: first for more records, and then while the disk is busy with
   * its slots. Each new record asks again, and so does a timer.
   */
  #waitsForMore(): boolean {
    const { clock } = this.#platform;
    const hasBegun = this.#slots !== null && this.#slots.begunBytes > 0;
    let waitMs = this.#isHurried || hasBegun ? 0 : this.pace.waitMs(clock.nowMs());
    if (waitMs <= 0 && this.#slots !== null) {
      if (!hasBegun) this.pace.transfer.noteBegun(clock.nowMs());
      this.#slots.beginWrites();
      waitMs = this.pace.transfer.waitMs(clock.nowMs(), this.#slots.begunBytes);
    }
    this.#waitTimer?.cancel();
    this.#waitTimer = null;
    if (waitMs <= 0) return false;
    this.#waitTimer = clock.after(Math.ceil(waitMs), () => {
      this.#waitTimer = null;
      this.#wake();
    });
    return true;
  }

  /** Takes the next batch off the queue. */
  #takeBatch(): Taken {
    const records: LogRecord[] = [];
    const written: LogRecord[] = [];
    let bytes = batchHeaderBytes;
    while (this.#queueAt < this.#queue.length && records.length < batchRecordsMax) {
      const record = this.#queue[this.#queueAt]!;
      const bytesAfter = bytes + recordBytesInBatch(record.bodyBytes);
      const pages = alignUp(bytesAfter, batchAlignBytes);
      if (written.length === 0) {
        const space = this.#segments.findSpace(pages, record.claim);
        if (space === "later") {
          if (this.#segments.isWaitingForSpace) this.#takeBatchPastWaiting(records, written);
          break;
        }
        if (space === "never") this.counters.refused += 1;
        else {
          written.push(record);
          bytes = bytesAfter;
        }
      } else {
        if (pages > batchBytesMax || !this.#segments.fits(pages, record.claim)) break;
        written.push(record);
        bytes = bytesAfter;
      }
      records.push(record);
      this.#queueAt += 1;
      this.#countQueued(record, -1);
    }
    if (this.#queueAt === this.#queue.length) {
      this.#queue = [];
      this.#queueAt = 0;
    } else if (this.#queueAt > batchRecordsMax) {
      this.#queue = this.#queue.slice(this.#queueAt);
      this.#queueAt = 0;
    }
    return { records, written };
  }

  /**
   * Forms a batch while a record that cannot be refused is waiting for space. Ordinary records are
   * refused. Control records (needed for failover) go ahead, unless one of their stream is waiting.
   */
  #takeBatchPastWaiting(records: LogRecord[], written: LogRecord[]): void {
    const held = new Set<number>();
    const left: LogRecord[] = [];
    let bytes = batchHeaderBytes;
    for (const record of this.#queue.slice(this.#queueAt)) {
      const { claim, stream, bodyBytes } = record;
      if (claim === "reserve" || claim === "control") {
        const bytesAfter = bytes + recordBytesInBatch(bodyBytes);
        const may = claim === "control" && !held.has(stream) && written.length < batchRecordsMax;
        if (!may || !this.#fitsControl(bytesAfter, written.length === 0)) {
          held.add(stream);
          left.push(record);
          continue;
        }
        written.push(record);
        bytes = bytesAfter;
      } else this.counters.refused += 1;
      records.push(record);
      this.#countQueued(record, -1);
    }
    this.#queue = left;
    this.#queueAt = 0;
  }

  #fitsControl(bytes: number, isFirst: boolean): boolean {
    const pages = alignUp(bytes, batchAlignBytes);
    if (isFirst) return this.#segments.findSpace(pages, "control") === "now";
    return pages <= batchBytesMax && this.#segments.fits(pages, "control");
  }

  async #commit({ records, written }: Taken, slots: SharedFlush | null): Promise<void> {
    const locations = written.length === 0 ? [] : await this.#write(written, slots);
    this.#isInCallbacks = true;
    let writtenAt = 0;
    for (const record of records) {
      if (record === written[writtenAt]) {
        record.done(locations[writtenAt]!);
        writtenAt += 1;
      } else record.done(null);
    }
    this.#isInCallbacks = false;
    this.#answeredEnd = this.#end;
    this.#isCommitting = false;
    this.pace.noteCommitted(written, this.#platform.clock.nowMs());
    this.#wake();
    // Call this after `#wake`, so that checkpoint work overlaps with the next commit's flush.
    this.onCommitted();
    if (this.#queue.length > 0) return;
    for (const resolve of this.#idleWaiters.splice(0)) resolve();
  }

  /** Writes and flushes a batch. Without space it waits, and any other failure stops the brick. */
  async #write(
    written: readonly LogRecord[],
    slots: SharedFlush | null,
  ): Promise<RecordLocation[]> {
    const segment = this.#segments.table.current;
    const { brick, boot, salt } = this.#identity;
    const { position, previousChecksum } = this.#end;
    const epoch = segment.epoch;
    const offsetBytes = segment.writtenBytes;
    const location = { brick, segment: segment.number, epoch, offsetBytes, boot };
    const batch = encodeBatch({ ...location, position, previousChecksum }, written, salt);
    this.#segments.noteCommit(batch.paddedBytes, position);
    const endBytes = offsetBytes + batch.paddedBytes;
    // In a recycled segment a page of zeros follows the batch. Otherwise old bytes there would look
    // like the torn beginning of the next batch.
    if (epoch > 1 && endBytes < this.#segments.table.segmentBytes) batch.buffers.push(zeroPage);
    this.stages.took(stage.writeQueue, this.#queuedSinceMs);
    // Records still queued also wait for this batch, so their queue time is not sampled.
    this.#queuedSinceMs = 0;
    const { clock } = this.#platform;
    const startMs = clock.nowMs();
    const writeBatch = async () => {
      const beginMs = clock.nowMs();
      await this.#files.change(segment.number, async (file) => {
        await file.write(offsetBytes, batch.buffers);
        await file.sync();
      });
      this.pace.noteFlush(clock.nowMs() - beginMs, batch.paddedBytes);
    };
    if (slots === null) await writeBatch();
    else {
      await slots.end(writeBatch);
      this.pace.transfer.noteDone(clock.nowMs() - this.pace.flushMs, slots.begunBytes);
    }
    for (const { alongside } of written) if (alongside !== undefined) await alongside;
    const flushMs = clock.nowMs() - startMs;
    this.flushLatency.observe(flushMs);
    if (flushMs >= slowFlushMs) this.#platform.trace("disk.slow", { flushMs });
    this.stages.took(stage.writeFlush, startMs);
    segment.flushedBytes = endBytes;
    this.#end = {
      position: position + 1,
      segment: segment.number,
      offsetBytes: endBytes,
      previousChecksum: batch.checksum,
    };
    this.counters.flushes += 1;
    this.counters.records += written.length;
    this.counters.writtenBytes += batch.paddedBytes;
    return written.map((record, at) => {
      this.counters.bodyBytes += record.bodyBytes;
      return {
        segment: segment.number,
        epoch,
        offsetBytes: batch.bodyOffsets[at]!,
        lengthBytes: record.bodyBytes,
      };
    });
  }
}
