import { isZero } from "../is-zero.ts";
import type { Platform } from "../platform/platform.ts";
import { sectorBytes } from "../sizes.ts";
import { decodeBatch, type FoundRecord, salvageRecords } from "./batch.ts";
import {
  alignUp,
  type BatchHeader,
  batchAlignBytes,
  batchHeaderBytes,
  batchHeaderChecksum,
  decodeBatchHeader,
  type RecordHeader,
  recordType,
} from "./batch-format.ts";
import type { LogBoundary, LogIdentity, RecordLocation } from "./log.ts";
import type { SegmentReader } from "./segment-reader.ts";
import { isTorn, mayBeUnwritten } from "./torn-write.ts";

/**
 * Reads the log from a checkpoint on. It has to tell four cases apart:
 *
 * - A **stale** batch predates the recycling of its segment: its epoch or position is old.
 * - A **torn tail** is the commit that was in flight at a power cut: no later batch of the chain
 *   exists. It is discarded, because none of its records was acknowledged.
 * - A **damaged tail** has no later batch either, but no power cut explains it (torn-write.ts). It
 *   is discarded too, and reported, because it may have been acknowledged.
 * - A **damaged middle** is followed by later batches of the chain. It is reported and repaired
 *   from other bricks; all intact records before and after it are kept.
 *
 * Each batch carries its position, without gaps, and the checksum of the previous header. After a
 * torn tail the next boot continues in another segment. So if two batches claim the same position,
 * the one with the newer boot number wins.
 */

/** A segment that may hold batches from the checkpoint on. */
export interface ReplaySegment {
  number: number;
  epoch: number;
  reader: Pick<SegmentReader, "read" | "hasUnreadable" | "sizeBytes">;
  /** How long the file is once the segment is full. */
  fullBytes: number;
}

/** A damaged range of the log. */
export interface DamagedRange {
  segment: number;
  fromBytes: number;
  toBytes: number;
  /** The log positions of the first and last batch that are damaged or missing. */
  firstPosition: number;
  lastPosition: number;
}

export type RecordSink = (header: RecordHeader, body: Buffer, location: RecordLocation) => void;

export interface ReplaySinks {
  /** Receives each intact record, in log order. */
  record: RecordSink;
  /** Receives each record whose header is intact but whose body is damaged. */
  damagedRecord: RecordSink;
}

export interface ReplayResult {
  end: LogBoundary;
  /** Whether nothing follows the last intact batch. */
  clean: boolean;
  /** Whether something follows it that is no torn write, and so may have been acknowledged. */
  isTailDamaged: boolean;
  /** The location of a torn last batch with an intact header. The caller must erase it. */
  torn: { segment: number; offsetBytes: number } | null;
  damage: DamagedRange[];
  /** Position and end of the last batch read in each segment. */
  reached: Map<number, { lastPosition: number; endBytes: number }>;
}

interface FoundBatch {
  segment: ReplaySegment;
  offsetBytes: number;
  header: BatchHeader;
  checksum: number;
}

export class LogReplay {
  readonly #platform: Pick<Platform, "log">;
  readonly #identity: LogIdentity;
  readonly #segments: Map<number, ReplaySegment>;
  readonly #sinks: ReplaySinks;
  readonly #heads = new Map<number, FoundBatch | null>();
  readonly #damage: DamagedRange[] = [];
  readonly #reached = new Map<number, { lastPosition: number; endBytes: number }>();
  /** The segments already read. The log cannot continue at the start of any of them. */
  readonly #visited = new Set<number>();
  #cursor: LogBoundary;
  #boot = 0;
  /** If the last record was a seal (written at a clean shutdown), its boot number. Otherwise -1. */
  #sealedBoot = -1;

  constructor(
    platform: Pick<Platform, "log">,
    identity: LogIdentity,
    segments: readonly ReplaySegment[],
    start: LogBoundary,
    sinks: ReplaySinks,
  ) {
    this.#platform = platform;
    this.#identity = identity;
    this.#segments = new Map(segments.map((segment) => [segment.number, segment]));
    this.#cursor = start;
    this.#visited.add(start.segment);
    this.#sinks = sinks;
  }

  async run(): Promise<ReplayResult> {
    for (;;) {
      const next = await this.#findNext();
      if (next !== null) {
        const { decoded, bytes } = await this.#decode(next);
        if (decoded.intact) {
          this.#deliver(next, bytes, decoded.records);
          this.#advance(next);
          continue;
        }
        const later = await this.#findLater();
        if (later === null) return this.#finish(next);
        if (isChained(next, later)) {
          this.#noteDamage(next.segment, next.offsetBytes, endOf(next), next.header.position);
          this.#deliver(next, bytes, decoded.records);
          this.#advance(next);
          continue;
        }
        await this.#skipTo(later);
        continue;
      }
      const later = await this.#findLater();
      if (later === null) return this.#finish(null);
      await this.#skipTo(later);
    }
  }

  /** Finds the next batch, either right after the last one or at the start of another segment. */
  async #findNext(): Promise<FoundBatch | null> {
    const { segment, offsetBytes, position, previousChecksum } = this.#cursor;
    const candidates: (FoundBatch | null)[] = [];
    const here = this.#segments.get(segment);
    if (here !== undefined) candidates.push(await this.#batchAt(here, offsetBytes));
    for (const unread of this.#unreadSegments()) candidates.push(await this.#readHead(unread));
    let best: FoundBatch | null = null;
    for (const found of candidates) {
      if (found === null || found.header.position !== position) continue;
      if (found.header.previousChecksum !== previousChecksum) continue;
      if (found.header.boot < this.#boot) continue;
      if (best === null || found.header.boot > best.header.boot) best = found;
    }
    return best;
  }

  /** Finds the first intact batch after a missing one. Returns null at the end of the log. */
  async #findLater(): Promise<FoundBatch | null> {
    const { segment, offsetBytes } = this.#cursor;
    const here = this.#segments.get(segment);
    const candidates = here === undefined ? [] : [await this.#searchFrom(here, offsetBytes)];
    for (const unread of this.#unreadSegments()) candidates.push(await this.#searchFrom(unread, 0));
    let best: FoundBatch | null = null;
    for (const found of candidates) {
      if (found === null) continue;
      const ahead = best === null ? -1 : found.header.position - best.header.position;
      if (ahead < 0 || (ahead === 0 && found.header.boot > best!.header.boot)) best = found;
    }
    return best;
  }

  /** Searches a segment, page by page, for the first batch beyond the expected position. */
  async #searchFrom(segment: ReplaySegment, fromBytes: number): Promise<FoundBatch | null> {
    for (let at = fromBytes; at < segment.reader.sizeBytes; at += batchAlignBytes) {
      const found = await this.#batchAt(segment, at);
      if (found === null || found.header.position <= this.#cursor.position) continue;
      if (found.header.boot >= this.#boot) return found;
    }
    return null;
  }

  /** Continues after a damaged range, from which whole records are salvaged. */
  async #skipTo(later: FoundBatch): Promise<void> {
    const { segment, offsetBytes, position } = this.#cursor;
    const lastPosition = later.header.position - 1;
    // Salvage only records from the later batch's boot: an older boot's torn tail may be here too.
    const wanted = (header: RecordHeader) =>
      header.boot === later.header.boot &&
      header.position >= position &&
      header.position <= lastPosition;
    const sameSegment = later.segment.number === segment;
    const here = this.#segments.get(segment);
    const gaps = [
      { at: later.segment, from: sameSegment ? offsetBytes : 0, to: later.offsetBytes },
    ];
    if (!sameSegment && here !== undefined) {
      gaps.unshift({ at: here, from: offsetBytes, to: here.reader.sizeBytes });
    }
    for (const { at, from, to } of gaps) {
      if (from >= to) continue;
      this.#noteDamage(at, from, to, position, lastPosition);
      const bytes = await at.reader.read(from, to - from);
      const records = salvageRecords(bytes, wanted, this.#identity.salt);
      this.#deliver({ segment: at, offsetBytes: from }, bytes, records);
    }
    this.#sealedBoot = -1;
    this.#visited.add(later.segment.number);
    this.#cursor = {
      position: later.header.position,
      segment: later.segment.number,
      offsetBytes: later.offsetBytes,
      previousChecksum: later.header.previousChecksum,
    };
  }

  #deliver(
    at: { segment: ReplaySegment; offsetBytes: number },
    bytes: Buffer,
    records: readonly FoundRecord[],
  ): void {
    this.#sealedBoot = -1;
    for (const { header, bodyAt, bodyWhole } of records) {
      this.#sealedBoot = header.type === recordType.seal && bodyWhole ? header.boot : -1;
      const body = bytes.subarray(bodyAt, bodyAt + header.bodyBytes);
      const location = {
        segment: at.segment.number,
        epoch: at.segment.epoch,
        offsetBytes: at.offsetBytes + bodyAt,
        lengthBytes: header.bodyBytes,
      };
      if (bodyWhole) this.#sinks.record(header, body, location);
      else this.#sinks.damagedRecord(header, body, location);
    }
  }

  #advance(batch: FoundBatch): void {
    const { position, boot } = batch.header;
    const endBytes = endOf(batch);
    const segment = batch.segment.number;
    this.#boot = boot;
    this.#cursor = {
      position: position + 1,
      segment,
      offsetBytes: endBytes,
      previousChecksum: batch.checksum,
    };
    this.#visited.add(segment);
    this.#reached.set(segment, { lastPosition: position, endBytes });
  }

  async #finish(torn: FoundBatch | null): Promise<ReplayResult> {
    const clean = torn === null && (await this.#isClean());
    return {
      end: this.#cursor,
      clean,
      isTailDamaged: !clean && !(await this.#isTailTorn(torn)),
      torn: torn && { segment: torn.segment.number, offsetBytes: torn.offsetBytes },
      damage: this.#damage,
      reached: this.#reached,
    };
  }

  /**
   * Whether the log's end is provably complete. A seal (clean shutdown record) from the previous
   * boot proves it. Otherwise there must be zeros wherever the next batch could have begun. Space
   * is preallocated, so a partly filled file that ends right at the last batch was truncated. On a
   * full disk this can be a false alarm, which costs only a needless catch-up.
   */
  async #isClean(): Promise<boolean> {
    if (this.#sealedBoot === this.#identity.boot - 1) return true;
    const { segment, offsetBytes } = this.#cursor;
    const here = this.#segments.get(segment);
    if (here !== undefined) {
      if (here.reader.sizeBytes < Math.min(offsetBytes + 1, here.fullBytes)) return false;
      if (!(await this.#isZeroFrom(here, offsetBytes))) return false;
    }
    for (const unread of this.#unreadSegments()) {
      if (!(await this.#isUnused(unread)) && !(await this.#isZeroFrom(unread, 0))) return false;
    }
    return true;
  }

  /** Whether a power cut explains the bad `last` batch, or else each place where one may begin. */
  async #isTailTorn(last: FoundBatch | null): Promise<boolean> {
    const { salt } = this.#identity;
    if (last !== null) {
      const { segment, offsetBytes, header } = last;
      const { bytes, decoded } = await this.#decode(last);
      if (segment.reader.hasUnreadable(offsetBytes, header.lengthBytes)) return false;
      return isTorn({ header, bytes, records: decoded.records }, salt);
    }
    const { segment, offsetBytes, position } = this.#cursor;
    const here = this.#segments.get(segment);
    if (
      here !== undefined &&
      (offsetBytes < here.fullBytes || here.reader.sizeBytes < offsetBytes)
    ) {
      const sector = await here.reader.read(offsetBytes, sectorBytes);
      if (here.reader.hasUnreadable(offsetBytes, sectorBytes)) return false;
      if (!mayBeUnwritten(sector, { position, salt, mayBeOld: here.epoch > 1 })) return false;
    }
    for (const unread of this.#unreadSegments()) {
      const sector = await unread.reader.read(0, sectorBytes);
      if (!isZero(sector) && !(await this.#isUnused(unread))) return false;
    }
    return true;
  }

  /** Whether the first page still has a header from before the segment was recycled. */
  async #isUnused(segment: ReplaySegment): Promise<boolean> {
    const bytes = await segment.reader.read(0, batchHeaderBytes);
    const header = decodeBatchHeader(bytes, 0, this.#identity.salt);
    if (header === null || header.segment !== segment.number) return false;
    return header.offsetBytes === 0 && header.epoch < segment.epoch;
  }

  /** In a recycled segment only the page after the last batch is zeroed. */
  async #isZeroFrom({ reader, epoch }: ReplaySegment, fromBytes: number): Promise<boolean> {
    if (epoch > 1) return isZero(await reader.read(fromBytes, batchAlignBytes));
    for (let at = fromBytes; at < reader.sizeBytes; at += zeroStepBytes) {
      if (!isZero(await reader.read(at, zeroStepBytes))) return false;
    }
    return true;
  }

  /** Segments from which nothing has been read yet. */
  *#unreadSegments(): Iterable<ReplaySegment> {
    for (const segment of this.#segments.values()) {
      if (!this.#visited.has(segment.number)) yield segment;
    }
  }

  async #readHead(segment: ReplaySegment): Promise<FoundBatch | null> {
    let head = this.#heads.get(segment.number);
    if (head === undefined) {
      head = await this.#batchAt(segment, 0);
      this.#heads.set(segment.number, head);
    }
    return head;
  }

  async #batchAt(segment: ReplaySegment, offsetBytes: number): Promise<FoundBatch | null> {
    const bytes = await segment.reader.read(offsetBytes, batchHeaderBytes);
    const header = decodeBatchHeader(bytes, 0, this.#identity.salt);
    if (header === null || header.brick !== this.#identity.brick) return null;
    if (header.segment !== segment.number || header.epoch !== segment.epoch) return null;
    // A copy of a batch at another offset, or one that exceeds its file, is not valid.
    if (header.offsetBytes !== offsetBytes) return null;
    if (offsetBytes + header.lengthBytes > segment.reader.sizeBytes) return null;
    return { segment, offsetBytes, header, checksum: batchHeaderChecksum(bytes, 0) };
  }

  async #decode(batch: FoundBatch) {
    const bytes = await batch.segment.reader.read(batch.offsetBytes, batch.header.lengthBytes);
    return { bytes, decoded: decodeBatch(bytes, batch.header, this.#identity.salt) };
  }

  #noteDamage(
    segment: { number: number },
    fromBytes: number,
    toBytes: number,
    firstPosition: number,
    lastPosition = firstPosition,
  ): void {
    this.#damage.push({ segment: segment.number, fromBytes, toBytes, firstPosition, lastPosition });
    this.#platform.log(
      `log: segment ${segment.number} is damaged from ${fromBytes} to ${toBytes}`,
      "error",
    );
  }
}

const zeroStepBytes = 256 * 1024;

/** Whether the damaged batch provably precedes `later` in the log, and is not a stale leftover. */
function isChained(damaged: FoundBatch, later: FoundBatch): boolean {
  if (later.header.position === damaged.header.position + 1) {
    return later.header.previousChecksum === damaged.checksum;
  }
  return later.segment === damaged.segment && later.offsetBytes > damaged.offsetBytes;
}

function endOf(batch: FoundBatch): number {
  return batch.offsetBytes + alignUp(batch.header.lengthBytes, batchAlignBytes);
}
