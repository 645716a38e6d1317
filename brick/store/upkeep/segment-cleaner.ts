import { assert } from "../../assert.ts";
import { isIntact } from "../../chunk/fragment.ts";
import { decodeBatch } from "../../log/batch.ts";
import {
  alignUp,
  type BatchHeader,
  batchAlignBytes,
  decodeBatchHeader,
  type RecordChunk,
  recordType,
} from "../../log/batch-format.ts";
import type { LogIdentity, RecordLocation } from "../../log/log.ts";
import type { Segment } from "../../log/segment.ts";
import type { SegmentFiles } from "../../log/segment-files.ts";
import { SegmentReader } from "../../log/segment-reader.ts";
import type { SegmentTable } from "../../log/segment-table.ts";
import { giveBack, isLent, LentMemory } from "../../memory/lent-memory.ts";
import { type Clock, DiskError } from "../../platform/platform.ts";
import { ShortTurns } from "../../platform/short-turns.ts";
import { type ChunkIndex, keyName } from "../index/chunk-index.ts";
import { type ChunkEntry, chunkEntry, isSameLocation } from "../index/store-keys.ts";
import type { ChunkReads } from "../reads/chunk-reads.ts";
import type { OutboardFile } from "../reads/outboard-file.ts";
import type { SlotWriter } from "../slots/slot-writer.ts";

interface CleanerDeps {
  clock: Clock;
  segments: SegmentTable;
  files: SegmentFiles;
  index: ChunkIndex;
  writer: SlotWriter;
  reads: ChunkReads;
  outboardFile: OutboardFile;
}

export interface CleaningStep {
  readBytes: number;
  copiedBytes: number;
  /** A segment has no live chunks left. A checkpoint and `recycle` free its space. */
  isSegmentEmpty: boolean;
  /** No segment is worth cleaning now, or there is no space for copies. */
  isIdle: boolean;
}

/** A chunk in the part of a segment that a step has read. */
interface ReadChunk {
  readonly chunk: RecordChunk;
  readonly offsetBytes: number;
  readonly body: Buffer;
}

/** A live chunk, with its index entry as of `version` (see `ChunkIndex.storedVersion`). */
interface LiveChunk extends Omit<ReadChunk, "offsetBytes"> {
  readonly entry: ChunkEntry;
  readonly version: number;
}

/** Segments that could not be emptied, by number. They are retried once their contents change. */
type UncleanableSegments = Map<number, { epoch: number; liveBytes: number }>;

/** The closed segment with the least live bytes, if it has some, and at most `liveBytesMax`. */
function chooseSegmentToClean(
  segments: Iterable<Segment>,
  liveBytesMax: number,
  uncleanable: UncleanableSegments,
): Segment | null {
  let best: Segment | null = null;
  for (const segment of segments) {
    if (segment.state !== "closed" || segment.liveBytes === 0) continue;
    if (segment.liveBytes > liveBytesMax) continue;
    const known = uncleanable.get(segment.number);
    if (known?.epoch === segment.epoch && known.liveBytes === segment.liveBytes) continue;
    if (best === null || segment.liveBytes < best.liveBytes) best = segment;
  }
  return best;
}

/**
 * Copies live chunks out of segments that are mostly dead, in steps. Each copy is an ordinary log
 * record, and the index points to it only once it is durable. Map records are not copied, because
 * the next checkpoint contains their state.
 */
export class SegmentCleaner {
  readonly #identity: LogIdentity;
  readonly #deps: CleanerDeps;
  readonly #uncleanable: UncleanableSegments = new Map();
  readonly #turns: ShortTurns;
  #segment: Segment | null = null;
  #epoch = 0;
  #atBytes = 0;

  constructor(identity: LogIdentity, deps: CleanerDeps) {
    this.#identity = identity;
    this.#deps = deps;
    this.#turns = new ShortTurns(deps.clock);
  }

  /** Whether the cleaner is in the middle of a segment. */
  get isBusy(): boolean {
    return this.#segment !== null;
  }

  /** Whether there is a segment to clean with at most this many live bytes. */
  hasSegment(liveBytesMax: number): boolean {
    const segments = this.#deps.segments.byNumber.values();
    return chooseSegmentToClean(segments, liveBytesMax, this.#uncleanable) !== null;
  }

  /**
   * Reads about `budgetBytes`, and starts no segment with more than `liveBytesMax` of live data.
   * Only one step at a time.
   */
  async step(budgetBytes: number, liveBytesMax: number): Promise<CleaningStep> {
    const step = { readBytes: 0, copiedBytes: 0, isSegmentEmpty: false, isIdle: false };
    const segment = this.#currentSegment(liveBytesMax);
    if (segment === null) return { ...step, isIdle: true };
    const fromBytes = this.#atBytes;
    const memory = new LentMemory();
    try {
      const chunks = await this.#readChunks(segment, budgetBytes, memory);
      const live = await this.#verified(segment, await this.#findLive(segment, chunks));
      // Append all copies in one turn, so that they share one batch and one flush.
      const copied = await Promise.all(live.map((found) => this.copy(found)));
      for (const { chunk } of live) step.copiedBytes += chunk.lengthBytes;
      step.isIdle = copied.includes(false);
      memory.release();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#markUncleanable(segment);
      return step;
    }
    step.readBytes = this.#atBytes - fromBytes;
    // If a copy ran out of space, give up the segment. A later step starts it again.
    if (step.isIdle) this.#segment = null;
    else if (this.#atBytes >= segment.flushedBytes) {
      this.#atBytes = 0;
      step.isSegmentEmpty = segment.liveBytes === 0;
      if (step.isSegmentEmpty) this.#segment = null;
      else this.#markUncleanable(segment);
    }
    return step;
  }

  #currentSegment(liveBytesMax: number): Segment | null {
    const { segments } = this.#deps;
    const now = this.#segment;
    if (now !== null && now.epoch === this.#epoch && now.state === "closed") return now;
    const next = chooseSegmentToClean(segments.byNumber.values(), liveBytesMax, this.#uncleanable);
    this.#segment = next;
    this.#epoch = next?.epoch ?? 0;
    this.#atBytes = 0;
    return next;
  }

  #markUncleanable(segment: Segment): void {
    const { number, epoch, liveBytes } = segment;
    this.#uncleanable.set(number, { epoch, liveBytes });
    this.#segment = null;
  }

  /** Reads the batches that begin within `budgetBytes`, and returns their chunks, in `memory`. */
  async #readChunks(
    segment: Segment,
    budgetBytes: number,
    memory: LentMemory,
  ): Promise<ReadChunk[]> {
    const { salt } = this.#identity;
    const { number, flushedBytes } = segment;
    const { files } = this.#deps;
    const reader = new SegmentReader({ read: files.readChunk.bind(files, number) }, flushedBytes);
    const read = async (offsetBytes: number, lengthBytes: number) => {
      const bytes = await reader.readWhole(offsetBytes, lengthBytes);
      if (isLent(bytes)) memory.add(() => giveBack(bytes));
      return bytes;
    };
    const fromBytes = this.#atBytes;
    const wantedBytes = alignUp(Math.max(1, budgetBytes), batchAlignBytes);
    const window = await read(fromBytes, Math.min(wantedBytes, flushedBytes - fromBytes));
    const chunks: ReadChunk[] = [];
    // A truncated file has nothing more to copy.
    if (window.length === 0) this.#atBytes = flushedBytes;
    while (this.#atBytes < fromBytes + window.length && segment.epoch === this.#epoch) {
      const batchAt = this.#atBytes;
      let bytes = window.subarray(batchAt - fromBytes);
      const header = this.#headerAt(segment, bytes);
      const restBytes = (header?.lengthBytes ?? 0) - bytes.length;
      if (restBytes > 0) {
        bytes = Buffer.concat([bytes, await read(batchAt + bytes.length, restBytes)]);
      }
      // Chunks in damaged pages are not moved, so their segment stays in use.
      const lengthBytes = alignUp(header?.lengthBytes ?? 1, batchAlignBytes);
      this.#atBytes += lengthBytes;
      if (header === null) continue;
      for (const { header: record, bodyAt } of decodeBatch(bytes, header, salt).records) {
        const { chunk } = record;
        if (chunk === null) continue;
        const chunkAt = bodyAt + chunk.offsetBytes;
        const offsetBytes = batchAt + chunkAt;
        const body = bytes.subarray(chunkAt, chunkAt + chunk.lengthBytes);
        chunks.push({ chunk, offsetBytes, body });
      }
    }
    return chunks;
  }

  /** Decodes the batch header at the cursor. Null if it is damaged, stale or misplaced. */
  #headerAt({ number, epoch }: Segment, bytes: Buffer): BatchHeader | null {
    const header = decodeBatchHeader(bytes, 0, this.#identity.salt);
    const belongs =
      header?.segment === number && header.epoch === epoch && header.offsetBytes === this.#atBytes;
    return belongs ? header : null;
  }

  /** The chunks that the index points to, in the order of the log. */
  async #findLive(segment: Segment, chunks: readonly ReadChunk[]): Promise<LiveChunk[]> {
    const { index } = this.#deps;
    const live: LiveChunk[] = [];
    const keys = chunks.map(({ chunk }) => chunk.key);
    await index.findMany(keys, (nth, entry) => {
      const { chunk, offsetBytes, body } = chunks[nth]!;
      if (entry === null || entry.damaged || !isAt(entry, segment, offsetBytes)) return;
      live.push({ chunk, body, entry, version: index.storedVersion });
    });
    return live.sort((a, b) => a.entry.offsetBytes - b.entry.offsetBytes);
  }

  /** The chunks whose bytes match their keys. The others are reported as damaged. */
  async #verified(segment: Segment, live: readonly LiveChunk[]): Promise<LiveChunk[]> {
    const whole: LiveChunk[] = [];
    for (const found of live) {
      const { chunk, body } = found;
      if (isIntact(chunk.key, body)) whole.push(found);
      else {
        const entry = this.#entryNow(found);
        if (entry !== null) this.#deps.reads.noteCorrupt(Buffer.from(chunk.key), entry);
      }
      if (this.#turns.spend(body.length)) await this.#turns.next();
    }
    return segment.epoch === this.#epoch ? whole : [];
  }

  /** Moves a verified chunk. Resolves to false if there is no space for the copy. */
  copy(found: LiveChunk): Promise<boolean> {
    const { index, writer, outboardFile } = this.#deps;
    // The key is copied, because the reader's memory is reused.
    const key = Buffer.from(found.chunk.key);
    const moved: RecordChunk = { ...found.chunk, key, offsetBytes: 0 };
    const pointTo = (location: RecordLocation) => {
      assert(location.lengthBytes === moved.lengthBytes, "a copy is as long as its chunk");
      const now = this.#entryNow(found);
      if (now === null || now.damaged) return;
      assert(location.segment !== now.segment, "a copy leaves the segment that is cleaned");
      const entry = { ...chunkEntry(moved, location), owner: now.owner, gcEpoch: now.gcEpoch };
      outboardFile.move(key, now, entry);
      index.set(keyName(key), entry, now);
    };
    return new Promise((resolve) => {
      writer.append({
        type: recordType.chunk,
        parts: [found.body],
        bodyBytes: moved.lengthBytes,
        chunk: moved,
        claim: "cleaning",
        stream: 0,
        isUpkeep: true,
        done: (location) => {
          if (location !== null) pointTo(location);
          resolve(location !== null);
        },
      });
    });
  }

  /** The chunk's current index entry, or null if the chunk has since been dropped or moved. */
  #entryNow(found: LiveChunk): ChunkEntry | null {
    const now = this.#deps.index.findAgain(found.chunk.key, found.entry, found.version);
    return isSameLocation(now, found.entry) ? now : null;
  }
}

function isAt(entry: ChunkEntry, segment: Segment, offsetBytes: number): boolean {
  return (
    entry.segment === segment.number &&
    entry.epoch === segment.epoch &&
    entry.offsetBytes === offsetBytes
  );
}
