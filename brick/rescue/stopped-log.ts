import { salvageRecords } from "../log/batch.ts";
import {
  alignUp,
  type BatchHeader,
  batchAlignBytes,
  decodeBatchHeader,
  type RecordChunk,
  recordAlignBytes,
  recordBytesInBatch,
} from "../log/batch-format.ts";
import type { LogBoundary, LogIdentity, RecordLocation } from "../log/log.ts";
import {
  LogReplay,
  type ReplayResult,
  type ReplaySegment,
  type ReplaySinks,
} from "../log/replay.ts";
import { SegmentFiles } from "../log/segment-files.ts";
import { SegmentReader } from "../log/segment-reader.ts";
import { recordBodyBytesMax } from "../log/segments.ts";
import { runBytes, slotBytes } from "../log/slot-table.ts";
import type { Disk, Platform } from "../platform/platform.ts";
import { MiB } from "../sizes.ts";
import { hashSlots, slotsFrom } from "../store/slots/slot-reader.ts";
import type { SlotChunk } from "../store/slots/slot-record.ts";

/** The size of the read-ahead window. */
const windowBytes = 1 * MiB;
/** How much of a segment is searched for records at a time. */
const searchBytes = 8 * MiB;
const nothing: Buffer = Buffer.alloc(0);

/** A segment's file, which is opened only on demand. */
export interface StoppedSegment {
  readonly number: number;
  readonly sizeBytes: number;
}

/** A range of bytes in the log. */
interface LogBytes {
  readonly segment: number;
  readonly offsetBytes: number;
  readonly lengthBytes: number;
}

/** What an intact index records about the log. */
export interface KnownLog {
  /** The index covers every record before this boundary. */
  readonly boundary: LogBoundary;
  /** Each segment's epoch, which rises when the segment is reused. Segments not listed have 1. */
  readonly epochs: ReadonlyMap<number, number>;
  /** Segments that hold only records from before the checkpoint, or slots. */
  readonly closed: ReadonlySet<number>;
}

export interface LogRead {
  /** Whether it is certain that no acknowledged record is missing at the end. */
  clean: boolean;
  damagedRanges: number;
  /** The segment in which the log ends; 0 if the log is empty. */
  lastSegment: number;
}

/** The log of a stopped brick. */
export class StoppedLog {
  readonly files: SegmentFiles;
  /** The segments that hold batches, and not slots. */
  readonly segments: readonly StoppedSegment[];
  readonly #platform: Pick<Platform, "log">;
  readonly #identity: LogIdentity;
  readonly #segmentBytes: number;
  readonly #sizes: ReadonlyMap<number, number>;
  /** The bytes that were read last. */
  #window = { segment: 0, fromBytes: 0, bytes: nothing };

  /** `segmentBytes`: the size of a full segment. */
  static async open(
    platform: Pick<Platform, "log">,
    disk: Disk,
    identity: LogIdentity,
    segmentBytes: number,
  ) {
    const files = new SegmentFiles(disk);
    const segments: StoppedSegment[] = [];
    for (const number of await files.list()) {
      const sizeBytes = await files.with(number, (file) => file.sizeBytes());
      segments.push({ number, sizeBytes });
    }
    return new StoppedLog(platform, files, identity, segments, segmentBytes);
  }

  private constructor(
    platform: Pick<Platform, "log">,
    files: SegmentFiles,
    identity: LogIdentity,
    segments: readonly StoppedSegment[],
    segmentBytes: number,
  ) {
    this.#platform = platform;
    this.#segmentBytes = segmentBytes;
    this.files = files;
    this.#identity = identity;
    this.segments = segments.filter(({ number }) => !files.hasSlots(number));
    this.#sizes = new Map(segments.map(({ number, sizeBytes }) => [number, sizeBytes]));
  }

  /** Replays the log from the checkpoint, as a normal start does. */
  async replayFrom({ boundary, epochs, closed }: KnownLog, sinks: ReplaySinks): Promise<LogRead> {
    const open = this.segments.filter(
      ({ number, sizeBytes }) =>
        !closed.has(number) && (sizeBytes > 0 || number === boundary.segment),
    );
    const segments = open.map((segment) => this.#source(segment, epochs.get(segment.number) ?? 1));
    const { clean, damage, end } = await this.#replay(boundary, segments, sinks);
    return { clean, damagedRanges: damage.length, lastSegment: end.segment };
  }

  #source(segment: StoppedSegment, epoch: number): ReplaySegment {
    // A rescue doubts every end that is not clean, whatever the cause.
    const reader = { ...this.#readerOf(segment), hasUnreadable: () => false };
    return { number: segment.number, epoch, reader, fullBytes: this.#segmentBytes };
  }

  #replay(
    boundary: LogBoundary,
    segments: readonly ReplaySegment[],
    sinks: ReplaySinks,
  ): Promise<ReplayResult> {
    return new LogReplay(this.#platform, this.#identity, segments, boundary, sinks).run();
  }

  /** Finds gaps in the segment numbers. `last` is a segment known to have existed, or 0. */
  missingSegments(last: number): number[] {
    const known = new Set(this.#sizes.keys());
    const highest = [...known].reduce((most, number) => Math.max(most, number), last);
    return Array.from({ length: highest }, (_, at) => at + 1).filter(
      (number) => !known.has(number),
    );
  }

  /** Replays every segment in the order of writing, without needing a checkpoint. */
  async replayAll(sinks: ReplaySinks): Promise<LogRead> {
    const heads: { segment: StoppedSegment; head: BatchHeader }[] = [];
    for (const segment of this.segments) {
      const head = await this.#headOf(segment);
      if (head !== null) heads.push({ segment, head });
    }
    heads.sort((a, b) => a.head.position - b.head.position || a.head.boot - b.head.boot);
    const read: LogRead = { clean: true, damagedRanges: 0, lastSegment: 0 };
    for (const [at, { segment, head }] of heads.entries()) {
      const { position, offsetBytes, previousChecksum, epoch } = head;
      const start = { position, segment: segment.number, offsetBytes, previousChecksum };
      // Stop where the next segment begins: after a torn tail, it reused the same log positions.
      const until = heads[at + 1]?.head.position ?? Number.POSITIVE_INFINITY;
      const replayed = await this.#replay(start, [this.#source(segment, epoch)], {
        record: (header, ...more) => {
          if (header.position < until) sinks.record(header, ...more);
        },
        damagedRecord: sinks.damagedRecord,
      });
      read.damagedRanges += replayed.damage.length;
      read.clean = replayed.clean;
      read.lastSegment = segment.number;
    }
    return read;
  }

  /** Whether the segment's file is long enough to hold the range. The bytes may be damaged. */
  hasBytes({ segment, offsetBytes, lengthBytes }: LogBytes): boolean {
    return offsetBytes + lengthBytes <= (this.#sizes.get(segment) ?? 0);
  }

  /** Visits every chunk with an intact record, including garbage and stale copies. */
  async eachChunk(visit: (chunk: RecordChunk, location: RecordLocation) => void): Promise<void> {
    const recordBytesMax = recordBytesInBatch(recordBodyBytesMax);
    for (const segment of this.segments) {
      const reader = this.#readerOf(segment);
      for (let at = 0; at < segment.sizeBytes;) {
        const bytes = await reader.read(at, searchBytes);
        const isLast = at + bytes.length >= segment.sizeBytes;
        // A record that begins after this offset may extend past the bytes that were read.
        let next = bytes.length - recordBytesMax;
        for (const { header, bodyAt, bodyWhole } of salvageRecords(bytes, () => true, this.salt)) {
          const { bodyBytes: lengthBytes, chunk } = header;
          next = Math.max(next, bodyAt + lengthBytes);
          if (chunk === null || !bodyWhole) continue;
          const offsetBytes = at + bodyAt;
          const location = { segment: segment.number, epoch: 0, offsetBytes, lengthBytes };
          visit(chunk, location);
        }
        at = isLast ? segment.sizeBytes : at + alignUp(next, recordAlignBytes);
      }
    }
  }

  /** Visits what every slot holds, including garbage. */
  async eachSlot(visit: (chunk: SlotChunk) => void): Promise<void> {
    for (const [segment, sizeBytes] of this.#sizes) {
      for (let at = 0; at < sizeBytes && this.files.hasSlots(segment); at += runBytes) {
        const slots = slotsFrom({ segment, offsetBytes: at }, sizeBytes - at);
        await hashSlots(this.files, slots, (hashed) => {
          for (const { key, offsetBytes, bytes } of hashed) {
            if (bytes.length < slotBytes) continue;
            visit({ key, location: { segment, epoch: 0, offsetBytes, lengthBytes: slotBytes } });
          }
        });
      }
    }
  }

  get salt(): number {
    return this.#identity.salt;
  }

  close(): Promise<void> {
    return this.files.closeAll();
  }

  #readerOf({ number, sizeBytes }: StoppedSegment) {
    return {
      sizeBytes,
      read: (offsetBytes: number, lengthBytes: number) =>
        this.#read(number, sizeBytes, offsetBytes, lengthBytes),
    };
  }

  async #read(
    segment: number,
    sizeBytes: number,
    offsetBytes: number,
    lengthBytes: number,
  ): Promise<Buffer> {
    const endBytes = Math.min(offsetBytes + lengthBytes, sizeBytes);
    if (endBytes <= offsetBytes) return nothing;
    const { fromBytes, bytes } = this.#window;
    const isKnown =
      this.#window.segment === segment &&
      offsetBytes >= fromBytes &&
      endBytes <= fromBytes + bytes.length;
    if (!isKnown) {
      // No read-ahead at offset 0: each segment's first page is read before any is replayed.
      const aheadBytes = offsetBytes === 0 ? batchAlignBytes : windowBytes;
      const stopBytes = Math.min(sizeBytes, Math.max(endBytes, offsetBytes + aheadBytes));
      const read = await this.files.with(segment, (file) =>
        new SegmentReader(file, stopBytes).read(offsetBytes, stopBytes - offsetBytes),
      );
      this.#window = { segment, fromBytes: offsetBytes, bytes: read };
    }
    const at = offsetBytes - this.#window.fromBytes;
    return this.#window.bytes.subarray(at, at + endBytes - offsetBytes);
  }

  /** The first intact batch header since the segment was last reused; null if it was never used. */
  async #headOf(segment: StoppedSegment): Promise<BatchHeader | null> {
    const reader = this.#readerOf(segment);
    let first: BatchHeader | null = null;
    for (let at = 0; at < segment.sizeBytes; at += batchAlignBytes) {
      const bytes = await reader.read(at, batchAlignBytes);
      const header = decodeBatchHeader(bytes, 0, this.#identity.salt);
      if (header?.segment !== segment.number || header.offsetBytes !== at) continue;
      if (at === 0) return header;
      if (first === null || header.epoch > first.epoch) first = header;
    }
    return first;
  }
}
